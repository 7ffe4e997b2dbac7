output "routes" {
  value = provider::homelabops::traefik_config({
    wiki = { # usually homelabops_stack.wiki.services
      web = { instance = "wiki-web", port = 3000, labels = { "traefik.http.routers.wiki.rule" = "Host(`wiki.example.net`)" } }
    }
  }, true)
}
