resource "homelabops_app" "shop" {
  name        = "shop"
  type        = "generic-stateless"
  image       = var.web
  replicas    = 2
  environment = { LOG_LEVEL = "info" }
  overrides   = { "1" = { environment = { ROOM = "attic" } } }
  health      = { http = { port = 8080 }, interval = "500ms" }
  rollout     = local.rollout
}

resource "homelabops_app" "vrrp" {
  name     = "vrrp"
  type     = "haproxy"
  image    = "haproxy/bookworm"
  replicas = 1
  network  = var.vrrp_network
  endpoint = { listen_address = var.vrrp_address, ports = [{ listen = 80 }], vrrp = { router_id = 52, prefix_length = 24 } }
  rollout  = local.rollout

  params = {
    config = "frontend hello\n  mode http\n  timeout client 5s\n  bind :80\n  http-request return status 200\n"
  }
}

resource "homelabops_app" "caddy" {
  name     = "caddy"
  type     = "caddy"
  image    = "caddy/trixie"
  replicas = 1
  params   = { config = ":80 {\n  respond hello\n}\n" }
  rollout  = local.rollout
}

resource "homelabops_app" "journal" {
  name        = "journal"
  type        = "generic-stateful"
  image       = var.notes
  replicas    = 1
  environment = { STORE_PATH = "/data", PORT = "8080" }
  volumes     = { data = { path = "/data" } }
  upstreams   = { db = { app = homelabops_app.db.name } }
  health      = { http = { port = 8080 } }
  rollout     = local.rollout
}

resource "homelabops_app" "galera" {
  name     = "galera"
  type     = "galera"
  image    = "galera/bookworm"
  version  = "10.11.18"
  replicas = 1
  volumes  = { data = { path = "/var/lib/mysql", size = "2GiB" } }
  rollout  = local.rollout

  secrets_wo         = { root = "not-a-real-secret" }
  secrets_wo_version = 1
}

output "instances" {
  value = [for replica in homelabops_app.shop.instances : replica.instance]
}
