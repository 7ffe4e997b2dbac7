# A monitor, a hub, an adopted folder, shares, a stopped service, jobs, and the histories of volumes and of other data.

variable "ping_url" {}
variable "release" { default = "1" }
variable "works" { default = true }

locals {
  rollout = { min_healthy_time = "1s", settle_time = "0s" }
}

resource "homelabops_monitor" "home" {
  name     = "home"
  ping_url = var.ping_url
}

resource "homelabops_stack" "gate" {
  name    = "gate"
  files   = ["testdata/releases/025ea623/gate/compose.yaml"]
  rollout = local.rollout

  secrets_wo         = { PASSWORD = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_stack" "films" {
  name          = "films"
  files         = ["testdata/releases/025ea623/films/compose.yaml"]
  variables     = { TAG = var.release }
  adopt_folders = ["/var/tmp/films"]
  overrides     = { worker = { running = var.works } }
  rollout       = local.rollout
  depends_on    = [homelabops_stack.gate]
}
