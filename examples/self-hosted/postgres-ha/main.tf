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
  volume_size    = "20GiB"        # of each replica
  server_address = "192.168.1.10" # IP address of the Incus server
}

variable "database_password" {
  description = "Password of the role postgres."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "cluster_password" {
  description = "Password for replication and for Patroni's REST API."
  type        = string
  sensitive   = true
  ephemeral   = true
}

# A primary and a standby. Spilo is an image with PostgreSQL and Patroni.
resource "homelabops_app" "postgres" {
  name     = "pg"
  type     = "postgres"
  image    = "ghcr.io/zalando/spilo-17:4.0-p3"
  replicas = 2
  version  = "17" # the tag is the version of Spilo

  command   = ["sh", "/start-patroni.sh"]
  files     = { "/start-patroni.sh" = { content = file("${path.module}/start-patroni.sh") } }
  params    = { bin_dir = "/usr/lib/postgresql/17/bin" }
  upstreams = { dcs = { app = homelabops_app.etcd.id } }
  volumes   = { data = { path = "/var/lib/postgresql/data", size = local.volume_size } }

  secrets_wo         = { superuser = var.database_password, replication = var.cluster_password, restapi = var.cluster_password }
  secrets_wo_version = 1
}

# Patroni uses etcd to elect the primary.
resource "homelabops_app" "etcd" {
  name     = "pg-etcd"
  type     = "etcd"
  image    = "quay.io/coreos/etcd:v3.7.5"
  replicas = 3

  params = { auto_compaction = "1h" }
}

# Port 5432 routes to the primary, port 5433 to the standbys.
resource "homelabops_app" "proxy" {
  name     = "pg-proxy"
  type     = "haproxy"
  image    = "haproxy:3.0.12"
  replicas = 1

  upstreams = { db = { app = homelabops_app.postgres.id } }
  endpoint  = { listen_address = local.server_address, ports = [{ listen = 5432 }, { listen = 5433 }] }

  params = {
    frontends = [
      { name = "writer", port = 5432, mode = "tcp", upstream = "db", upstream_port = 5432, check = { type = "patroni", role = "primary" } },
      { name = "readers", port = 5433, mode = "tcp", upstream = "db", upstream_port = 5432, check = { type = "patroni", role = "replica" } },
    ]
  }
}

output "url" {
  value = "postgres://postgres@${local.server_address}:5432/postgres"
}
