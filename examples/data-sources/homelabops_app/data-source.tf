# Reads the current replicas of an App, which may belong to another Terraform configuration.
data "homelabops_app" "web" {
  name       = "web"
  depends_on = [homelabops_app.web] # only if the App belongs to the same configuration
}

resource "homelabops_app" "web" {
  name     = "web"
  type     = "generic-stateless"
  image    = "traefik/whoami:v1.10.3"
  replicas = 2

  environment = { WHOAMI_PORT_NUMBER = "8080" }
  health      = { http = { port = 8080 } }
}

output "instances" {
  value = { for key, instance in data.homelabops_app.web.instances : key => instance.ipv4 }
}
