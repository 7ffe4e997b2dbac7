terraform {
  required_version = ">= 1.11" # for write-only arguments

  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Your image with PostgreSQL and Patroni. For a public image, see examples/self-hosted/postgres-ha."
  type        = string
}

variable "passwords" {
  description = "Passwords of the superuser and the replication user."
  type        = object({ superuser = string, replication = string })
  ephemeral   = true
  default     = { superuser = "change-me", replication = "change-me-too" }
}

resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = "quay.io/coreos/etcd:v3.7.5"
  replicas = 1 # use 3 to tolerate the loss of one
}

resource "homelabops_app" "db" {
  name     = "db"
  type     = "postgres"
  image    = var.image
  replicas = 2

  upstreams = { dcs = { app = homelabops_app.dcs.id } }
  volumes   = { data = { path = "/var/lib/postgresql/data", size = "2GiB" } }
  params    = { postgresql = { max_connections = "50" } }

  secrets_wo         = var.passwords
  secrets_wo_version = 1
}
