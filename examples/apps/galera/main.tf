terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "root_password" {
  description = "Password of MariaDB's user root."
  default     = "change-me"
  ephemeral   = true
}

resource "homelabops_app" "db" {
  name     = "db"
  type     = "galera"
  image    = "mariadb:10.11.18"
  replicas = 3 # tolerates the loss of one

  volumes = { data = { path = "/var/lib/mysql", size = "2GiB" } }
  params  = { mariadb = { wsrep_sync_wait = "1" } } # reads see earlier writes to other members

  secrets_wo         = { root = var.root_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "proxy" {
  name      = "proxy"
  type      = "haproxy"
  image     = "haproxy:3.0.11"
  replicas  = 1
  upstreams = { db = { app = homelabops_app.db.id } }

  # "source" keeps each client on one member. Concurrent writes to a row on different members fail as deadlocks.
  params = {
    frontends = [{ name = "db", port = 3306, mode = "tcp", upstream = "db", balance = "source", check = { type = "galera" } }]
  }

  # An address that is routed to the Incus server and that no instance uses.
  endpoint = { listen_address = "203.0.113.7", ports = [{ listen = 3306 }] }
}
