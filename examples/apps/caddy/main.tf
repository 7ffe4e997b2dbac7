terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

resource "homelabops_app" "web" {
  name     = "web"
  type     = "caddy"
  image    = "caddy:2.10"
  replicas = 2

  params = {
    config = <<-EOT
      :80 {
        respond "hello from caddy"
      }
    EOT
  }

  # Certificates survive updates.
  volumes = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }
}
