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
  domain         = "example.net"  # vault.<domain> and www.<domain> must point to the Incus server
  server_address = "192.168.1.10" # IP address of the Incus server
}

resource "homelabops_app" "proxy" {
  name     = "caddy"
  type     = "caddy"
  image    = "caddy:2.10"
  replicas = 1

  upstreams = {
    vaultwarden = { app = homelabops_app.vaultwarden.id }
    website     = { app = homelabops_app.website.id }
  }

  volumes  = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
  endpoint = { listen_address = local.server_address, ports = [{ listen = 80 }, { listen = 443 }] }

  params = {
    config = <<-EOT
      # An App with data keeps its name through updates.
      vault.${local.domain} {
        reverse_proxy vaultwarden:80 {
          header_up X-Real-IP {remote_host}
        }
      }

      # A stateless App gets new instances. The provider fills in their addresses.
      www.${local.domain} {
        reverse_proxy {upstreams.website:8080}
      }
    EOT
  }
}

resource "homelabops_app" "vaultwarden" {
  name     = "vaultwarden"
  type     = "generic-stateful"
  image    = "vaultwarden/server:1.37.5"
  replicas = 1

  environment = {
    DOMAIN          = "https://vault.${local.domain}"
    SIGNUPS_ALLOWED = "true" # set to "false" after you have created your account
  }

  volumes = { data = { path = "/data", size = "5GiB" } }
}

resource "homelabops_app" "website" {
  name     = "website"
  type     = "static-site"
  image    = "nginx:1.28.0"
  replicas = 2

  params = { content = { "index.html" = "<h1>Hello</h1>" }, ipv6 = false }
}
