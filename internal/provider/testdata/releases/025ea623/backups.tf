# Networks that stacks share, imports, and backups. The folder "repository" has what this configuration has backed up.

variable "repository" {}
variable "library" {}
variable "release" { default = "1" }
variable "restore" { default = null }
variable "restore_point" { default = null }

locals {
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
  backup  = { to = homelabops_backup.offsite.id, restore = var.restore }
}

resource "homelabops_backup" "offsite" {
  name        = "offsite"
  repository  = var.repository
  schedule    = "@every 9000h"
  time_zone   = "Europe/Berlin"
  keep        = { last = 30, daily = 7 }
  environment = { RESTIC_COMPRESSION = "max" }

  secrets_wo         = { RESTIC_PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_stack" "door" {
  name      = "door"
  files     = ["testdata/releases/025ea623/door/compose.yaml"]
  variables = { TAG = var.release }
  rollout   = local.rollout
}

resource "homelabops_stack" "photos" {
  name          = "photos"
  files         = ["testdata/releases/025ea623/photos/compose.yaml"]
  variables     = { TAG = var.release }
  volumes       = { db = { import_from = "db.tar" }, library = { import_from = var.library } }
  backup        = merge(local.backup, { max_pause = "5m" })
  restore_point = var.restore_point
  rollout       = merge(local.rollout, { rehearse = true })
  depends_on    = [homelabops_stack.door]
}

resource "homelabops_app" "store" {
  name     = "store"
  type     = "generic-stateful"
  image    = "example/service:${var.release}"
  replicas = 1
  volumes  = { cache = { path = "/cache" } }
  rollout  = local.rollout
}

resource "homelabops_app" "wiki" {
  name      = "wiki"
  type      = "generic-stateful"
  image     = "example/service:${var.release}"
  replicas  = 1
  volumes   = { cache = { path = "/cache" } }
  upstreams = { db = { app = homelabops_app.store.id, restore = true } }
  backup    = local.backup
  rollout   = local.rollout
}

resource "homelabops_instance" "nas" {
  name    = "nas"
  image   = "example/service:${var.release}"
  volumes = { cache = { path = "/cache" } }
  backup  = merge(local.backup, { drill_every = "3650d" })
  rollout = local.rollout
}
