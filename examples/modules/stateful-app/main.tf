locals {
  # Without a shared pool, a cluster needs this consent.
  on_one_node = { local = true, local_reason = "One instance uses it, and stays on its node" }
}

resource "homelabops_app" "database" {
  name     = "${var.name}-db"
  type     = "postgres"
  image    = var.database_image
  replicas = 1
  network  = var.network
  rollout  = var.rollout

  environment = { POSTGRES_USER = var.name, POSTGRES_DB = var.name }
  volumes     = { data = merge(local.on_one_node, { path = "/var/lib/postgresql/data", size = var.database_size }) }

  secrets_wo         = { superuser = var.database_password }
  secrets_wo_version = var.secrets_version
}

resource "homelabops_app" "app" {
  name     = var.name
  type     = length(var.volumes) > 0 ? "generic-stateful" : "generic-stateless"
  image    = var.image
  replicas = var.replicas
  network  = var.network
  rollout  = var.rollout

  environment = var.environment
  volumes     = { for name, volume in var.volumes : name => merge(local.on_one_node, volume) }
  health      = var.health_path == null ? null : { http = { port = var.port, path = var.health_path } }

  upstreams     = { database = { app = homelabops_app.database.id, restore = var.restore_database } }
  restore_point = var.restore_point

  secrets_wo         = merge(var.secrets, { database = var.database_password })
  secrets_wo_version = var.secrets_version
}

locals {
  upstreams = { (var.name) = { app = homelabops_app.app.id } }
  sites     = { (var.domain) = { upstream = var.name, port = var.port, config = var.site_config } }

  on_server_ports = var.listen_address == "0.0.0.0"
}

# Caddy gets and renews the certificate.
resource "homelabops_app" "proxy" {
  count = var.listen_address == null ? 0 : 1

  name     = "${var.name}-proxy"
  type     = "caddy"
  image    = var.proxy_image
  replicas = var.proxy_nodes == null ? "1" : "per-node"
  nodes    = var.proxy_nodes
  network  = var.network
  rollout  = var.rollout

  upstreams = local.upstreams
  params    = { sites = local.sites }

  volumes = {
    data = {
      path       = "/data"
      pool       = var.certificate_pool
      shared     = true
      share_safe = "Caddy locks its storage"

      local        = var.certificate_pool == null ? true : null
      local_reason = var.certificate_pool == null ? local.on_one_node.local_reason : null
    }
  }

  ports    = local.on_server_ports ? ["80:80", "443:443"] : null
  endpoint = local.on_server_ports ? null : { listen_address = var.listen_address, ports = [{ listen = 80 }, { listen = 443 }] }

  lifecycle {
    ignore_changes = [volumes["data"].local, volumes["data"].local_reason] # only a new proxy needs that consent
  }
}
