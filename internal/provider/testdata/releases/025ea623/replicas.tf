# Replicas on three nodes, with their links.

variable "release" { default = "1" }

resource "homelabops_stack" "swarm" {
  name      = "swarm"
  files     = ["testdata/releases/025ea623/swarm/compose.yaml"]
  variables = { TAG = var.release }
  rollout   = { min_healthy_time = "1s", settle_time = "0s" }
}
