resource "homelabops_app" "shop" {
  name        = "shop"
  type        = "generic-stateless"
  image       = var.web
  replicas    = 2
  environment = { LOG_LEVEL = "info" }
  per_member  = { "1" = { environment = { ROOM = "attic" } } }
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
    config      = "frontend hello\n  mode http\n  timeout client 5s\n  bind :80\n  http-request return status 200\n"
    config_path = "/etc/haproxy/haproxy.cfg"
  }
}

data "homelabops_app" "shop" {
  name       = "shop"
  depends_on = [homelabops_app.shop]
}

output "instances" {
  value = [for member in homelabops_app.shop.members : member.instance]
}

output "seen" {
  value = { members = keys(data.homelabops_app.shop.members), locked = data.homelabops_app.shop.lease != null }
}

output "steps" {
  value = length(homelabops_instance.nas.rollout_plan.steps) > 0
}
