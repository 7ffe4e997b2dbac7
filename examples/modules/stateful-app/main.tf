resource "homelabops_app" "app" {
  name     = var.name
  type     = "generic-stateful"
  image    = var.image
  replicas = 1
  config   = { "boot.autorestart" = "true" }

  environment = var.environment
  upstreams   = { database = { app = homelabops_app.database.id, restore = true } }
  volumes     = var.volumes
  health      = var.health_path == null ? null : { http = { port = var.port, path = var.health_path } }
  rollout     = var.rollout

  restore_point = var.restore_point

  secrets_wo         = merge(var.secrets, { database = var.database_password })
  secrets_wo_version = var.secrets_version
}

resource "homelabops_app" "database" {
  name     = "${var.name}-db"
  type     = "postgres"
  image    = var.database_image
  replicas = 1
  config   = { "boot.autorestart" = "true", "boot.autostart.priority" = "10" }

  environment = { POSTGRES_USER = var.name, POSTGRES_DB = var.name }
  volumes     = { data = { path = "/var/lib/postgresql/data", size = var.database_size } }
  rollout     = var.rollout

  secrets_wo         = { superuser = var.database_password }
  secrets_wo_version = var.secrets_version
}

# Caddy gets and renews the certificate.
resource "homelabops_app" "proxy" {
  count = var.listen_address == null ? 0 : 1

  name     = "${var.name}-proxy"
  type     = "caddy"
  image    = var.proxy_image
  replicas = 1
  config   = { "boot.autorestart" = "true" }

  upstreams = { app = { app = homelabops_app.app.id } }
  rollout   = var.rollout
  volumes   = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint  = { listen_address = var.listen_address, ports = [{ listen = 80 }, { listen = 443 }] }
  params    = { config = local.site }
}

locals {
  site = <<-EOT
    ${var.domain} {
      reverse_proxy ${var.name}:${var.port}
    }
  EOT
}
