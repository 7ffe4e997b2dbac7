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
  library_size   = "500GiB"       # for photos and videos; you can increase it later
  server_address = "192.168.1.10" # IP address of the Incus server
}

variable "database_password" {
  description = "Password of the database. Use only letters and digits."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_app" "immich" {
  name     = "immich"
  type     = "generic-stateful"
  image    = "ghcr.io/immich-app/immich-server:v2.7.5"
  replicas = 1

  upstreams = {
    database = { app = homelabops_app.database.id, restore = true }
    cache    = { app = homelabops_app.cache.id }
  }

  environment = {
    DB_HOSTNAME      = homelabops_app.database.name
    DB_PASSWORD_FILE = "/etc/homelab-ops/secrets/database"
    REDIS_HOSTNAME   = homelabops_app.cache.name
  }

  volumes = { data = { path = "/data", size = local.library_size } }
  ports   = ["2283:2283"]
  rollout = { healthy_deadline = "15m" }

  secrets_wo         = { database = var.database_password }
  secrets_wo_version = 1
}

# Face recognition and search. The server expects this name.
resource "homelabops_app" "machine_learning" {
  name     = "immich-machine-learning"
  type     = "generic-stateful"
  image    = "ghcr.io/immich-app/immich-machine-learning:v2.7.5"
  replicas = 1

  volumes = { models = { path = "/cache", size = "20GiB", retain = false } }

  # If the update of the server fails, this App keeps its version too.
  depends_on = [homelabops_app.immich]
}

# The configuration in this image loads a vector extension. The App type postgres would replace that configuration.
resource "homelabops_app" "database" {
  name     = "immich-db"
  type     = "generic-stateful"
  image    = "ghcr.io/immich-app/postgres:17-vectorchord0.5.3"
  replicas = 1
  shm_size = "128MiB"

  environment = {
    PGDATA                 = "/var/lib/postgresql/data/pgdata"
    POSTGRES_DB            = "immich"
    POSTGRES_INITDB_ARGS   = "--data-checksums"
    POSTGRES_PASSWORD_FILE = "/etc/homelab-ops/secrets/database"
  }

  volumes = { data = { path = "/var/lib/postgresql/data", size = "20GiB" } }
  health  = { exec = { command = ["pg_isready", "-h", "127.0.0.1", "-U", "postgres"] } }

  secrets_wo         = { database = var.database_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "cache" {
  name     = "immich-cache"
  type     = "generic-stateless"
  image    = "valkey/valkey:8.1"
  replicas = 1

  stable_name = true
  tmpfs       = ["/data"]
  health      = { exec = { command = ["valkey-cli", "-e", "ping"] } }
}

output "url" {
  value = "http://${local.server_address}:2283"
}
