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
  domain         = "git.example.net" # must point to the Incus server
  server_address = "192.168.1.10"    # IP address of the Incus server
}

variable "secret_key" {
  description = "Key that encrypts secrets in the database. Never change it."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_app" "forgejo" {
  name     = "forgejo"
  type     = "generic-stateful"
  image    = "codeberg.org/forgejo/forgejo:15.0.10"
  replicas = 1

  environment = {
    FORGEJO__server__DOMAIN                = local.domain
    FORGEJO__server__ROOT_URL              = "https://${local.domain}/"
    FORGEJO__server__SSH_DOMAIN            = local.domain
    FORGEJO__server__SSH_PORT              = "2222"
    FORGEJO__database__DB_TYPE             = "sqlite3"
    FORGEJO__security__SECRET_KEY__FILE    = "/etc/homelab-ops/secrets/secret_key"
    FORGEJO__security__INSTALL_LOCK        = "true" # otherwise the first visitor becomes the administrator
    FORGEJO__service__DISABLE_REGISTRATION = "true"
  }

  volumes = { data = { path = "/data", size = "20GiB", uid = 1000, mode = "0755" } }
  ports   = ["2222:22"]
  health  = { http = { port = 3000, path = "/api/healthz" } }

  secrets_wo         = { secret_key = var.secret_key }
  secrets_wo_version = 1
}

# Caddy gets and renews the certificate.
resource "homelabops_app" "proxy" {
  name     = "forgejo-proxy"
  type     = "caddy"
  image    = "caddy:2.10"
  replicas = 1

  upstreams = { forgejo = { app = homelabops_app.forgejo.id } }
  volumes   = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint  = { listen_address = local.server_address, ports = [{ listen = 80 }, { listen = 443 }] }

  params = {
    config = <<-EOT
      ${local.domain} {
        reverse_proxy forgejo:3000
      }
    EOT
  }
}

output "url" {
  value = "https://${local.domain}"
}
