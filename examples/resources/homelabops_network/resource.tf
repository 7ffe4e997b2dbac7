resource "homelabops_network" "site" {
  name = "hl-site"
}

resource "homelabops_app" "web" {
  name     = "web"
  type     = "nginx"
  image    = "nginx:1.28.0"
  replicas = 3
  network  = homelabops_network.site.name
}
