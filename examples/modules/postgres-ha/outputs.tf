output "writer" {
  description = "Addresses for writes: the endpoint, or else all proxies. Their addresses change with each update."
  value       = [for host in local.hosts : "${host}:${var.ports.writer}"]
}

output "readers" {
  description = "Addresses for reads."
  value       = [for host in local.hosts : "${host}:${var.ports.readers}"]
}

output "hosts" {
  description = "Host names of the proxies, for Apps on the same network. Null without stable_names."
  value       = var.stable_names ? [for m in homelabops_app.proxy.instances : m.instance] : null
}

output "id" {
  description = "ID of the proxies' App, for the upstreams of its clients."
  value       = homelabops_app.proxy.id
}

output "instances" {
  description = "The replicas of the three Apps."
  value = {
    dcs   = homelabops_app.dcs.instances
    db    = homelabops_app.db.instances
    proxy = homelabops_app.proxy.instances
  }
}

locals {
  hosts = var.endpoint == null ? [for m in homelabops_app.proxy.instances : m.ipv4] : [var.endpoint.listen_address]
}
