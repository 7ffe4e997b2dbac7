terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# This example is not tested. For a tested cluster without privileges, see examples/kubernetes.

variable "token" {
  description = "Secret with which nodes join the cluster."
  type        = string
  ephemeral   = true
}

locals {
  version = "1.34.3" # one apply upgrades both Apps; the agents wait for their upstream, the servers

  # Command that installs and starts k3s. The Apps append its arguments.
  install = "curl -sfL https://get.k3s.io | INSTALL_K3S_VERSION=v${local.version}+k3s1 K3S_TOKEN_FILE=/etc/homelab-ops/secrets/token sh -s -"

  # These privileges end the isolation from the server: root in a node, or in a privileged pod, is root on the server and can use all its devices.
  # Incus loads br_netfilter, so the server's firewall then also filters traffic within its bridges. k3s changes settings of the server's kernel,
  # such as kernel.panic, vm.overcommit_memory and the limits of conntrack. They stay until the server reboots.
  # On IncusOS, use virtual machines instead: there, br_netfilter breaks the published ports of all instances.
  privileges = {
    "security.privileged"  = "true"
    "security.nesting"     = "true"
    "linux.kernel_modules" = "br_netfilter,overlay"
    "raw.lxc"              = <<-EOT
      lxc.apparmor.profile = unconfined
      lxc.cap.drop =
      lxc.cgroup2.devices.allow = a
      lxc.mount.auto = proc:rw sys:rw
      lxc.mount.entry = /dev/kmsg dev/kmsg none bind,create=file
    EOT
  }
}

resource "homelabops_app" "servers" {
  name     = "k3s-server"
  type     = "k8s-control-plane"
  image    = "images:debian/13/cloud"
  version  = local.version
  replicas = 3

  config = merge(local.privileges, {
    "cloud-init.user-data" = <<-EOT
      #!/bin/sh
      apt-get update && apt-get install -y curl
      until [ -s /etc/homelab-ops/kubernetes/join ]; do sleep 1; done
      join=$(cat /etc/homelab-ops/kubernetes/join)
      if [ "$join" = init ]; then option=--cluster-init; else option=--server=https://$join:6443; fi
      # Updates would delete the data of local-storage.
      ${local.install} server "$option" --tls-san=203.0.113.7 --disable=local-storage
    EOT
  })

  secrets_wo         = { token = var.token }
  secrets_wo_version = 1

  # The address for agents and kubectl. For kubectl, copy /etc/rancher/k3s/k3s.yaml from a server, and replace 127.0.0.1 with this address.
  endpoint = { listen_address = "203.0.113.7", ports = [{ listen = 6443 }] }
  rollout  = { healthy_deadline = "15m" } # for all three servers of a new cluster, which are installed one after another
}

resource "homelabops_app" "agents" {
  name      = "k3s-agent"
  type      = "k8s-worker"
  image     = "images:debian/13/cloud"
  version   = local.version
  replicas  = 3
  upstreams = { control_plane = { app = homelabops_app.servers.id } }

  config = merge(local.privileges, {
    "cloud-init.user-data" = <<-EOT
      #!/bin/sh
      apt-get update && apt-get install -y curl
      ${local.install} agent --server=https://203.0.113.7:6443
    EOT
  })

  secrets_wo         = { token = var.token }
  secrets_wo_version = 1
}
