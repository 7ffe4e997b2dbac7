# What needs Incus 7: stacks, ports, followed tags, and the restore points of each.

variable "registry" {}
variable "release" { default = "1" }
variable "deadline" { default = "3m" }
variable "returns" { default = false }

locals {
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
}

resource "homelabops_stack" "shop" {
  name          = "shop"
  files         = ["testdata/releases/025ea623/shop/compose.yaml"]
  variables     = { TAG = var.release, REGISTRY = var.registry }
  follow_tags   = true
  restore_point = var.returns ? "shop-g0" : null
  rollout       = merge(local.rollout, { healthy_deadline = var.deadline, keep_snapshots = 3 })
  overrides     = { vault = { health = { http = { port = 80, path = "/alive", status = [200] }, interval = "500ms" } } }

  secrets_wo         = { PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_app" "store" {
  name     = "store"
  type     = "generic-stateful"
  image    = "example/service:1"
  replicas = 1
  volumes  = { cache = { path = "/cache" } }
  rollout  = local.rollout
}

resource "homelabops_app" "wiki" {
  name          = "wiki"
  type          = "generic-stateful"
  image         = "example/service:${var.release}"
  replicas      = 1
  ports         = ["39121:8080"]
  volumes       = { cache = { path = "/cache" } }
  upstreams     = { db = { app = homelabops_app.store.id, restore = true } }
  restore_point = var.returns ? "wiki-g0-1" : null
  rollout       = local.rollout
}

resource "homelabops_app" "vault" {
  name       = "vault"
  type       = "generic-stateful"
  image      = "${var.registry}/vaultwarden/server:latest"
  follow_tag = true
  replicas   = 1
  volumes    = { data = { path = "/data" } }
  health     = { http = { port = 80, path = "/alive" }, interval = "500ms" }
  rollout    = merge(local.rollout, { healthy_deadline = var.deadline })
}
