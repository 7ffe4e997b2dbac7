terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# Change these lines.
locals {
  domain         = "vault.example.net" # must point to the Incus server
  server_address = "192.168.1.10"      # IP address of the Incus server
}

resource "homelabops_app" "vaultwarden" {
  name     = "vaultwarden"
  type     = "generic-stateful"
  image    = "vaultwarden/server:1.37.5"
  replicas = 1

  environment = {
    DOMAIN          = "https://${local.domain}"
    SIGNUPS_ALLOWED = "true" # set to "false" after you have created your account
  }

  volumes = { data = { path = "/data", size = "5GiB" } }
}

# The web vault works only with HTTPS. Caddy gets and renews the certificate.
resource "homelabops_app" "proxy" {
  name     = "vaultwarden-proxy"
  type     = "caddy"
  image    = "caddy:2.10"
  replicas = 1

  upstreams = { vaultwarden = { app = homelabops_app.vaultwarden.id } }
  volumes   = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint  = { listen_address = local.server_address, ports = [{ listen = 80 }, { listen = 443 }] }

  params = {
    config = <<-EOT
      ${local.domain} {
        reverse_proxy vaultwarden:80 {
          header_up X-Real-IP {remote_host}
        }
      }
    EOT
  }
}

output "url" {
  value = "https://${local.domain}"
}
