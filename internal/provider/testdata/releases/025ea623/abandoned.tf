# A stack that starts on m2 from its backup while m3 is dead. The recording has the server after the return of m3.

variable "repository" {}
variable "node" { default = "m3" }
variable "restore" { default = null }

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = var.repository
  schedule   = "@every 9000h"

  secrets_wo         = { RESTIC_PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_stack" "ledger" {
  name    = "ledger"
  files   = ["testdata/releases/025ea623/ledger/compose.yaml"]
  node    = var.node
  backup  = { to = homelabops_backup.offsite.id, restore = var.restore }
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
}
