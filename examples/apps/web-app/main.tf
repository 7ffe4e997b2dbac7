terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image of the web application."
  default     = "vaultwarden/server:1.34.3"
}

resource "homelabops_app" "vault" {
  name     = "vault"
  type     = "web-app"
  image    = var.image
  replicas = 1

  volumes = { data = { path = "/data", size = "1GiB" } }
  params  = { store_path = "/data", port = 80 } # the folder and port that the image uses
}

output "address" {
  value = "http://${homelabops_app.vault.instances["0"].ipv4}"
}
