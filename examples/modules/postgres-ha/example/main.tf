# A site that survives the loss of one of three servers: a floating address, a web App and PostgreSQL with backups.
terraform {
  required_version = ">= 1.11" # for write-only arguments

  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {
  drain_nodes = var.drain_nodes
}

variable "drain_nodes" {
  description = "The nodes that the replicas leave, for maintenance."
  type        = list(string)
  default     = []
}

variable "lan" {
  description = "The nodes' interface on your LAN, and an unused address there."
  type        = object({ interface = string, address = string, prefix_length = number })
  default     = { interface = "enp3s0", address = "192.168.1.12", prefix_length = 24 }
}

variable "images" {
  description = "Your application, and the two images that build-images.sh builds."
  type        = object({ web = string, postgres = string, keepalived = string })
  default     = { web = "registry.example.net/shop:1.0.0", postgres = "patroni/17.6", keepalived = "haproxy-keepalived/3.0.11" }
}

variable "passwords" {
  description = "Passwords of PostgreSQL, Patroni and the web App's role."
  type        = object({ superuser = string, replication = string, restapi = string, owner = string })
  sensitive   = true
  ephemeral   = true
}

variable "passwords_version" {
  description = "Increase this after you have changed passwords. The database and the web App then get them in one apply."
  type        = number
  default     = 1
}

variable "repository" {
  description = "A restic repository outside the three servers."
  type        = string
  default     = "rest:http://nas.example.net:8000/site"
}

variable "backup_password" {
  description = "Password of that repository. Keep a copy elsewhere: without it, no backup opens."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "restore" {
  description = "Set this to latest on a new cluster, to start with the newest data in the repository."
  type        = string
  default     = null
}

variable "restore_point" {
  description = "Set this to a moment such as 2027-01-05T14:28:00Z, or to backup.ID, to return the running database to it."
  type        = string
  default     = null
}

resource "homelabops_network" "site" {
  name = "hl-site"
}

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = var.repository
  schedule   = "15 * * * *"
  keep       = { hourly = 24, daily = 7, weekly = 4 }

  secrets_wo         = { RESTIC_PASSWORD = var.backup_password }
  secrets_wo_version = 1
}

module "pg" {
  source = "../"

  network      = homelabops_network.site.name
  images       = { etcd = "quay.io/coreos/etcd:v3.7.5", postgres = var.images.postgres, haproxy = "haproxy:3.0.11" }
  stable_names = true
  database     = "shop"

  passwords         = var.passwords
  passwords_version = var.passwords_version

  backup        = { to = homelabops_backup.offsite.id, restore = var.restore }
  restore_point = var.restore_point
}

resource "homelabops_app" "web" {
  name      = "web"
  type      = "generic-stateless"
  image     = var.images.web
  replicas  = 3
  network   = homelabops_network.site.name
  upstreams = { db = { app = module.pg.id } }
  health    = { http = { port = 8080, path = "/health" } }

  # The client tries the next proxy if one doesn't answer. Use the names that your application expects.
  environment = { DATABASE_URL = "postgres://shop@${join(",", module.pg.hosts)}/shop?connect_timeout=2" }

  secrets_wo         = { database = var.passwords.owner }
  secrets_wo_version = var.passwords_version
}

resource "homelabops_app" "edge" {
  name      = "edge"
  type      = "haproxy"
  image     = var.images.keepalived
  replicas  = 3
  network   = homelabops_network.site.name
  upstreams = { web = { app = homelabops_app.web.id } }

  params = {
    frontends = [{ name = "web", port = 80, upstream = "web", upstream_port = 8080, check = { type = "http", path = "/health" } }]
  }

  # One replica holds the address, on a second interface.
  devices = { eth1 = { type = "nic", nictype = "macvlan", parent = var.lan.interface, name = "eth1" } }
  endpoint = {
    listen_address = var.lan.address
    ports          = [{ listen = 80 }]
    vrrp           = { router_id = 61, prefix_length = var.lan.prefix_length, interface = "eth1" }
  }
}

output "url" {
  value = "http://${var.lan.address}"
}
