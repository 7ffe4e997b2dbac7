terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

resource "homelabops_app" "web" {
  name     = "release-check"
  type     = "generic-stateless"
  image    = "web/1.0.0"
  replicas = 1
  health   = { http = { port = 8080 } }
  rollout  = { min_healthy_time = "1s" }
}

resource "homelabops_stack" "shop" {
  name    = "release-stack"
  files   = ["${path.module}/compose.yaml"]
  rollout = { min_healthy_time = "1s", healthy_deadline = "1m" }
}
