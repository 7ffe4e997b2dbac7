terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "token" {
  description = "Secret with which nodes join the cluster: echo $(openssl rand -hex 3).$(openssl rand -hex 8)"
  type        = string
  ephemeral   = true

  validation {
    condition     = can(regex("^[a-z0-9]{6}\\.[a-z0-9]{16}$", var.token))
    error_message = "The token needs 6 lowercase letters or digits, a dot, and 16 more."
  }
}

variable "certificate_key" {
  description = "Secret with which new nodes of the control plane get the cluster's keys: openssl rand -hex 32"
  type        = string
  ephemeral   = true

  validation {
    condition     = can(regex("^[a-f0-9]{64}$", var.certificate_key))
    error_message = "The key needs 64 hexadecimal digits."
  }
}

locals {
  # The variables of the scripts. A change replaces all nodes: first the control plane, then the workers.
  settings = {
    version      = "1.33.4"
    etcd_version = "3.5.21-0"
    downloads    = "https://dl.k8s.io/release"
    registry     = "registry.k8s.io"

    # These can't change later. The ranges must not overlap the network of the instances.
    api_address = "203.0.113.7"
    pods        = "10.244.0.0/16"
    services    = "10.245.0.0/16"
  }

  script = join("\n", ["#!/bin/sh", "set -eu", join(" ", [for name, value in local.settings : "${name}='${value}'"]), file("${path.module}/node.sh")])
}

resource "homelabops_app" "control_plane" {
  name     = "control"
  type     = "k8s-control-plane"
  image    = "images:debian/13/cloud"
  version  = local.settings.version
  replicas = 3

  config = {
    "security.nesting"     = "true"
    "cloud-init.user-data" = "${local.script}\n${file("${path.module}/control-plane.sh")}"
  }

  secrets_wo         = { token = var.token, certificate_key = var.certificate_key }
  secrets_wo_version = 1

  endpoint = { listen_address = local.settings.api_address, ports = [{ listen = 6443 }] }

  # The deadline is for all nodes of a new cluster, which join one after another. Kubelets never close their connections, so don't wait for that.
  rollout = { healthy_deadline = "15m", drain_timeout = "0s" }
}

resource "homelabops_app" "workers" {
  name      = "worker"
  type      = "k8s-worker"
  image     = "images:debian/13/cloud"
  version   = local.settings.version
  replicas  = 3
  upstreams = { control_plane = { app = homelabops_app.control_plane.id } }

  config = {
    "security.nesting"     = "true"
    "cloud-init.user-data" = "${local.script}\n${file("${path.module}/worker.sh")}"
  }

  secrets_wo         = { token = var.token }
  secrets_wo_version = 1

  # The address for your applications: its port 80 forwards to the Service with the nodePort 30080.
  endpoint = { listen_address = "203.0.113.8", ports = [{ listen = 80 }] }
  rollout  = { healthy_deadline = "10m" }
}
