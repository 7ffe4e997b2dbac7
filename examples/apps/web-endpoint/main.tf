terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image of the web server. If you change it and apply again, no request fails."
  default     = "traefik/whoami:v1.10.3"
}

variable "listen_address" {
  description = "Address that is routed to the Incus server and that nothing else uses."
  default     = "203.0.113.7"
}

resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = var.image
  replicas = 2

  environment = { WHOAMI_PORT_NUMBER = "8080" }
  health      = { http = { port = 8080, path = "/" } }

  endpoint = { listen_address = var.listen_address, ports = [{ listen = 80, target = 8080 }] }
}

output "url" {
  value = replace(homelabops_app.web.endpoints[0], "tcp://", "http://")
}
