output "url" {
  description = "Address of the application."
  value       = "https://${var.domain}"
}

output "endpoints" {
  description = "Addresses of the proxy. Empty without a proxy."
  value       = flatten(homelabops_app.proxy[*].endpoints)
}

output "instances" {
  description = "Names of the application's instances, for `incus exec`."
  value       = [for replica in homelabops_app.app.instances : replica.instance]
}

output "id" {
  description = "ID of the application's App."
  value       = homelabops_app.app.id
}

output "upstreams" {
  description = "Entry for the upstreams of a shared Caddy."
  value       = local.upstreams
}

output "sites" {
  description = "Entry for params.sites of a shared Caddy."
  value       = local.sites
}
