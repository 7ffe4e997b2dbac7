# Logs, an address on the home network, replicas on one server, and what is stopped.

variable "parent" {}
variable "address" {}
variable "gateway" {}
variable "player" { default = "1" }
variable "running" { default = true }

resource "homelabops_stack" "house" {
  name         = "house"
  files        = ["testdata/releases/025ea623/house/compose.yaml"]
  variables    = { TAG = var.player }
  host_network = { parent = var.parent, addresses = { player = "${var.address}/24" }, gateway = var.gateway }
  rollout      = local.rollout
}

resource "homelabops_stack" "cabin" {
  name    = "cabin"
  files   = ["testdata/releases/025ea623/cabin/compose.yaml"]
  running = var.running
  rollout = local.rollout
}

resource "homelabops_instance" "attic" {
  name    = "attic"
  image   = "example/service:1"
  volumes = { cache = { path = "/cache" } }
  running = var.running
  rollout = local.rollout
}
