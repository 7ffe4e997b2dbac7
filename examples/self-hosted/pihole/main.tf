terraform {
  required_version = ">= 1.11" # for write-only arguments

  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# Change these lines.
locals {
  network_card = "enp3s0"                       # network card or bridge of the Incus server, see: ip link
  addresses    = ["192.168.1.2", "192.168.1.3"] # unused, and outside the DHCP range of the router
}

variable "admin_password" {
  description = "Password of the web interface."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# Settings of both servers.
locals {
  image = "pihole/pihole:2026.09.0"
  nic   = { type = "nic", nictype = "routed", parent = local.network_card, name = "eth0" }

  # The image reads password files only from /run/secrets.
  command = ["sh", "-c", "FTLCONF_webserver_api_password=$(cat /etc/homelab-ops/secrets/admin) exec start.sh"]

  config = {
    "oci.dns.nameservers" = "9.9.9.9" # Pi-hole downloads its block lists before it answers queries
  }

  environment = {
    FTLCONF_dns_upstreams     = "9.9.9.9;149.112.112.112"
    FTLCONF_dns_listeningMode = "ALL"   # with a routed address, no client counts as local
    FTLCONF_ntp_sync_active   = "false" # a container can't set the clock
  }
}

resource "homelabops_app" "first" {
  name     = "pihole-1"
  type     = "generic-stateful"
  image    = local.image
  replicas = 1
  config   = local.config

  command     = local.command
  environment = local.environment
  volumes     = { data = { path = "/etc/pihole", size = "5GiB" } }
  devices     = { eth0 = merge(local.nic, { "ipv4.address" = local.addresses[0] }) }

  secrets_wo         = { admin = var.admin_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "second" {
  name     = "pihole-2"
  type     = "generic-stateful"
  image    = local.image
  replicas = 1
  config   = local.config

  command     = local.command
  environment = local.environment
  volumes     = { data = { path = "/etc/pihole", size = "5GiB" } }
  devices     = { eth0 = merge(local.nic, { "ipv4.address" = local.addresses[1] }) }

  secrets_wo         = { admin = var.admin_password }
  secrets_wo_version = 1

  # Terraform updates this server only after the update of the first server has succeeded.
  depends_on = [homelabops_app.first]
}

output "urls" {
  value = [for address in local.addresses : "http://${address}/admin"]
}
