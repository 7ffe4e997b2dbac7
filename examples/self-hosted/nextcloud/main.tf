terraform {
  required_version = ">= 1.11" # for write-only arguments

  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# Change these lines.
locals {
  domain         = "cloud.example.net" # must point to the Incus server
  server_address = "192.168.1.10"      # IP address of the Incus server
}

variable "admin_password" {
  description = "Initial password of the user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "database_password" {
  description = "Password of the database. Use only letters and digits."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_app" "nextcloud" {
  name     = "nextcloud"
  type     = "generic-stateful"
  image    = "nextcloud:33.0.5-apache"
  replicas = 1

  # /cron.sh runs the background jobs. In the same instance, it stops during updates.
  command = ["sh", "-c", "/cron.sh & exec /entrypoint.sh apache2-foreground"]

  environment = {
    NEXTCLOUD_ADMIN_USER          = "admin"
    NEXTCLOUD_ADMIN_PASSWORD_FILE = "/etc/homelab-ops/secrets/admin"
    NEXTCLOUD_TRUSTED_DOMAINS     = local.domain

    POSTGRES_HOST          = homelabops_app.database.name
    POSTGRES_DB            = "nextcloud"
    POSTGRES_USER          = "nextcloud"
    POSTGRES_PASSWORD_FILE = "/etc/homelab-ops/secrets/database"

    APACHE_DISABLE_REWRITE_IP = "1"
    TRUSTED_PROXIES           = "10.0.0.0/8 fd42::/16" # Incus chooses the subnets of a bridge from these
    OVERWRITEPROTOCOL         = "https"
    OVERWRITECLIURL           = "https://${local.domain}"
  }

  upstreams = { database = { app = homelabops_app.database.id, restore = true } }
  volumes   = { data = { path = "/var/www/html", size = "100GiB" } }
  rollout   = { healthy_deadline = "15m" }

  # status.php also returns status 200 if the installation or an upgrade has failed.
  health = {
    exec = { command = ["sh", "-c", "curl -fsS http://localhost/status.php | grep 'installed.:true,.maintenance.:false,.needsDbUpgrade.:false'"] }
  }

  secrets_wo         = { admin = var.admin_password, database = var.database_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "database" {
  name     = "nextcloud-db"
  type     = "postgres"
  image    = "postgres:17.10"
  replicas = 1

  environment = { POSTGRES_USER = "nextcloud", POSTGRES_DB = "nextcloud" }
  volumes     = { data = { path = "/var/lib/postgresql/data", size = "20GiB" } }

  secrets_wo         = { superuser = var.database_password }
  secrets_wo_version = 1
}

# Caddy gets and renews the certificate.
resource "homelabops_app" "proxy" {
  name     = "nextcloud-proxy"
  type     = "caddy"
  image    = "caddy:2.10"
  replicas = 1

  upstreams = { nextcloud = { app = homelabops_app.nextcloud.id } }
  volumes   = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint  = { listen_address = local.server_address, ports = [{ listen = 80 }, { listen = 443 }] }

  params = {
    config = <<-EOT
      ${local.domain} {
        redir /.well-known/caldav /remote.php/dav/ 301
        redir /.well-known/carddav /remote.php/dav/ 301
        reverse_proxy nextcloud:80
      }
    EOT
  }
}

output "url" {
  value = "https://${local.domain}"
}
