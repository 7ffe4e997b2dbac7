terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image of your agent, such as ghcr.io/OWNER/agent:1.0.0. The agent must rewrite the heartbeat file every few seconds."
  type        = string
}

data "homelabops_nodes" "all" {}

# One agent on each node. The environment variable AGENT_NODE_NAME contains the node's name.
resource "homelabops_app" "scout" {
  name     = "scout"
  type     = "agent"
  image    = var.image
  replicas = "per-node"
  nodes    = data.homelabops_nodes.all.names

  params = {
    heartbeat_path    = "/run/homelab-ops/heartbeat"
    heartbeat_max_age = "10s"
  }
}
