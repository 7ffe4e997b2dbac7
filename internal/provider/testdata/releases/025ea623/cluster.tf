# A replicated database with its layout, a backup and a restore point. The folder "repository-cluster" has what this configuration has backed up.

variable "repository" {}
variable "restore" { default = null }
variable "restore_point" { default = null }

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = var.repository
  schedule   = "@every 9000h"

  secrets_wo         = { RESTIC_PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_app" "keys" {
  name          = "keys"
  type          = "etcd"
  image         = "quay.io/coreos/etcd:v3.5.16"
  replicas      = 3
  volumes       = { data = { path = "/var/lib/etcd" } }
  backup        = { to = homelabops_backup.offsite.id, restore = var.restore, pin_images = false }
  restore_point = var.restore_point
  rollout       = { min_healthy_time = "1s", settle_time = "1s", drain_timeout = "1s" }
}
