# A folder of the server in a backup. The folder "repository-folders" has what this configuration has backed up.

variable "repository" {}
variable "release" { default = "1" }
variable "restore" { default = null }

locals {
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
}

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = var.repository
  schedule   = "@every 9000h"
  check      = { every = "3650d" }

  secrets_wo         = { RESTIC_PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_stack" "album" {
  name      = "album"
  files     = ["testdata/releases/025ea623/album/compose.yaml"]
  variables = { TAG = var.release }
  rollout   = local.rollout

  backup = {
    to             = homelabops_backup.offsite.id
    restore        = var.restore
    folders        = ["/var/tmp/photos"]
    exclude        = ["/var/tmp/photos/thumbs/**"]
    exclude_caches = true
  }
}
