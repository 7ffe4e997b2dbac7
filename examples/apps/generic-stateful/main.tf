terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# A password manager. An update keeps its data. If the new version fails, version and data are restored.
resource "homelabops_app" "vaultwarden" {
  name     = "vaultwarden"
  type     = "generic-stateful"
  image    = "vaultwarden/server:1.34.3"
  replicas = 1

  environment = { DOMAIN = "https://vault.example.net" }
  volumes     = { data = { path = "/data", size = "1GiB" } }
}
