# A volume in shared storage, and a volume that has left it.

variable "release" { default = "1" }
variable "index_is_local" { default = false }

resource "homelabops_stack" "gallery" {
  name           = "gallery"
  files          = ["testdata/releases/025ea623/gallery/compose.yaml"]
  variables      = { TAG = var.release }
  shared_storage = { path = "/var/tmp/nas" }
  volumes        = var.index_is_local ? { index = { local = "it needs locks" } } : null
  rollout        = { min_healthy_time = "1s", settle_time = "0s" }

  overrides = {
    web   = { share_safe = "each upload has its own name" }
    index = { start_empty = var.index_is_local ? ["/cache"] : null }
  }
}
