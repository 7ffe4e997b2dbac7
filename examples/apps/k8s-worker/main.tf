terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# This example is not tested. For a tested cluster without privileges, see examples/kubernetes.

variable "cluster" {
  description = "Join token and content of a kubeconfig of an existing k3s cluster."
  type        = object({ token = string, kubeconfig = string })
  ephemeral   = true
}

locals {
  worker_version = "1.33.4"
}

resource "homelabops_app" "workers" {
  name     = "worker"
  type     = "k8s-worker"
  image    = "images:debian/13/cloud"
  version  = local.worker_version
  replicas = 3

  # Create this Incus profile with the settings in `privileges` of the k8s-control-plane example.
  # With them, root in a node is root on the server, and k3s changes settings of the server's kernel.
  profiles = ["default", "kubernetes"]

  config = {
    "cloud-init.user-data" = <<-EOT
      #!/bin/sh
      apt-get update && apt-get install -y curl
      curl -sfL https://get.k3s.io | INSTALL_K3S_VERSION=v${local.worker_version}+k3s1 sh -s - agent \
        --server=https://203.0.113.7:6443 --token-file=/etc/homelab-ops/secrets/token
    EOT
  }

  secrets_wo         = { token = var.cluster.token, kubeconfig = var.cluster.kubeconfig }
  secrets_wo_version = 1

  params = { drain = { timeout = "10m" } }
}
