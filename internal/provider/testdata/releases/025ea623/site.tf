# A network with the addresses of two Apps, and Docker's socket with a service that uses it.

variable "release" { default = "1" }

locals {
  rollout = { min_healthy_time = "1s", settle_time = "0s", drain_timeout = "1s" }
}

resource "homelabops_network" "site" {
  name   = "site"
  subnet = "10.77.0.0/26"
}

resource "homelabops_app" "front" {
  name     = "front"
  type     = "generic-stateless"
  image    = "example/service:${var.release}"
  replicas = 2
  network  = homelabops_network.site.name
  rollout  = local.rollout
}

resource "homelabops_app" "back" {
  name        = "back"
  type        = "generic-stateless"
  image       = "example/service:1"
  replicas    = 1
  network     = homelabops_network.site.name
  stable_name = true
  rollout     = local.rollout
}

resource "homelabops_docker_socket" "home" {
  name = "home"
}

resource "homelabops_stack" "board" {
  name          = "board"
  files         = ["testdata/releases/025ea623/board/compose.yaml"]
  docker_socket = homelabops_docker_socket.home.id
  rollout       = local.rollout
}
