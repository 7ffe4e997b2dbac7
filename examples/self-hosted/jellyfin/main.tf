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
  media_folder   = "/srv/media"   # on the Incus server; all users must be able to read it
  server_address = "192.168.1.10" # IP address of the Incus server
}

resource "homelabops_app" "jellyfin" {
  name     = "jellyfin"
  type     = "generic-stateful"
  image    = "jellyfin/jellyfin:10.11.11"
  replicas = 1
  user     = "1000:1000"
  ports    = ["8096:8096"]

  volumes = {
    config = { path = "/config", size = "20GiB" }
    cache  = { path = "/cache", size = "50GiB", retain = false }
  }

  # The image's own check also passes while Jellyfin migrates its database and reports "Degraded".
  health  = { exec = { command = ["sh", "-c", "curl -fsSL http://localhost:8096/health | grep -x Healthy"] } }
  rollout = { healthy_deadline = "15m" }

  devices = {
    media = { type = "disk", source = local.media_folder, path = "/media", readonly = "true" }

    # An Intel or AMD GPU. With required = "false", Jellyfin also starts without it.
    gpu = { type = "unix-char", source = "/dev/dri/renderD128", path = "/dev/dri/renderD128", gid = "1000", required = "false" }
  }
}

output "url" {
  value = "http://${local.server_address}:8096"
}
