terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

# Change these lines.
locals {
  network_card = "enp3s0"       # wired network card of the Incus server, see: ip link
  usb_stick    = "/dev/ttyUSB0" # Zigbee or Z-Wave stick, see: ls /dev/serial/by-id/*
}

resource "homelabops_app" "home_assistant" {
  name     = "home-assistant"
  type     = "generic-stateful"
  image    = "ghcr.io/home-assistant/home-assistant:2026.10.4"
  replicas = 1

  volumes = { config = { path = "/config", size = "20GiB" } }
  health  = { http = { port = 8123, path = "/manifest.json" } }

  # The web server starts before the integrations do.
  rollout = { min_healthy_time = "1m", healthy_deadline = "15m" }

  devices = {
    # Home Assistant discovers devices by multicast, so it needs its own address on the home network.
    eth0 = { type = "nic", nictype = "macvlan", parent = local.network_card, name = "eth0" }

    # With required = "false", Home Assistant also starts without the stick.
    stick = { type = "unix-char", source = local.usb_stick, path = "/dev/ttyUSB0", required = "false" }
  }
}

output "url" {
  value = "http://${homelabops_app.home_assistant.instances["0"].ipv4}:8123"
}
