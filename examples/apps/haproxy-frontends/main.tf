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
  type     = "generic-stateless"
  image    = "traefik/whoami:v1.10.3" # change this and apply again: the proxies are updated and no request fails
  replicas = 3

  environment = { WHOAMI_PORT_NUMBER = "8080" }
  health      = { http = { port = 8080, path = "/" } }
}

resource "homelabops_app" "proxy" {
  name      = "proxy"
  type      = "haproxy"
  image     = "haproxy:3.0.11"
  replicas  = 2
  upstreams = { web = { app = homelabops_app.web.id } }

  params = {
    stats_port = 8404
    frontends = [{
      name          = "web"
      port          = 80
      upstream      = "web"
      upstream_port = 8080
      balance       = "leastconn"
      sticky        = true
      check         = { type = "http", path = "/" }
    }]
  }

  # An address that is routed to the Incus server and that no instance uses.
  endpoint = { listen_address = "203.0.113.7", ports = [{ listen = 80 }] }
}
