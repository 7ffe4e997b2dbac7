# A renamed stack, the answers of its pages, and a build that waits for min_age.

variable "registry" {}
variable "name" { default = "diary" }
variable "min_age" { default = "72h" }

resource "homelabops_stack" "diary" {
  name         = var.name
  renamed_from = var.name == "diary" ? null : "diary"
  files        = ["testdata/releases/025ea623/diary/compose.yaml"]
  variables    = { REGISTRY = var.registry }
  follow_tags  = true
  min_age      = var.min_age
  rollout      = { min_healthy_time = "1s", settle_time = "0s" }
}
