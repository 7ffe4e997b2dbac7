terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

# Change these lines.
locals {
  domain       = "example.net"
  repository   = "rest:http://nas.lan:8000/homelab"
  media_folder = "/srv/media" # on the Incus server
}

variable "database_password" {
  description = "Password of Miniflux's database. Use only letters and digits."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "admin_password" {
  description = "Password of Miniflux's user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "backup_password" {
  description = "Password that encrypts the backups."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "monitor_url" {
  description = "Ping URL of Healthchecks, or push URL of Uptime Kuma. Use another check than for the nightly job."
  type        = string
  sensitive   = true
  default     = null
}

resource "homelabops_monitor" "home" {
  name     = "home"
  ping_url = var.monitor_url
}

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = local.repository
  schedule   = "0 1 * * *"
  keep       = { daily = 7, weekly = 4, monthly = 12 }

  secrets_wo         = { RESTIC_PASSWORD = var.backup_password }
  secrets_wo_version = 1
}

locals {
  # To recover a lost server, add restore = "latest". Only a dir pool needs max_pause.
  backup = { to = homelabops_backup.offsite.id, drill_every = "30d", max_pause = "10m" }

  # Each update is rehearsed, so its stop can be short. A dir pool can't rehearse: write {} there.
  unattended = { rehearse = true, min_healthy_time = "3s" }
}

resource "homelabops_stack" "vault" {
  name        = "vault"
  files       = ["${path.module}/vault.yaml"]
  variables   = { URL = "https://vault.${local.domain}" }
  follow_tags = true
  rollout     = local.unattended
  backup      = local.backup
}

resource "homelabops_stack" "media" {
  name        = "media"
  files       = ["${path.module}/media.yaml"]
  variables   = { MEDIA = local.media_folder }
  follow_tags = true
  rollout     = local.unattended
  backup      = merge(local.backup, { exclude = ["cache"] }) # for the films too, add folders = [local.media_folder]
}

resource "homelabops_stack" "news" {
  name        = "news"
  files       = ["${path.module}/news.yaml"]
  variables   = { URL = "https://news.${local.domain}" }
  follow_tags = true
  rollout     = local.unattended
  backup      = local.backup

  secrets_wo         = { DB_PASSWORD = var.database_password, ADMIN_PASSWORD = var.admin_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "door" {
  name       = "door"
  type       = "caddy"
  image      = "caddy:2"
  follow_tag = true
  replicas   = 1
  ports      = ["80:80", "443:443"]
  volumes    = { data = { path = "/data", shared = true, share_safe = "Caddy locks its storage" } }

  upstreams = {
    vault = { app = homelabops_stack.vault.services["vaultwarden"].id }
    media = { app = homelabops_stack.media.services["jellyfin"].id }
    news  = { app = homelabops_stack.news.services["miniflux"].id }
  }

  params = {
    sites = {
      "vault.${local.domain}" = { upstream = "vault", port = 80, hold = "1m" }
      "media.${local.domain}" = { upstream = "media", port = 8096, hold = "1m" }
      "news.${local.domain}"  = { upstream = "news", port = 8080, hold = "1m" }
    }
  }
}
