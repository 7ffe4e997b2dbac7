terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image that starts your service on port 8080."
  default     = "traefik/whoami:v1.10.3"
}

resource "homelabops_app" "shop" {
  name        = "shop"
  type        = "generic-stateless"
  description = "The shop's front end"
  image       = var.image
  replicas    = 2

  environment = { WHOAMI_PORT_NUMBER = "8080" }
  files       = { "/etc/shop/settings.json" = { content = jsonencode({ currency = "EUR" }), mode = "0640" } }
  limits      = { memory = "128MiB" }
  health      = { http = { port = 8080, path = "/", status = [200] }, interval = "1s" }
}

output "instances" {
  value = [for instance in homelabops_app.shop.instances : instance.instance]
}
