# The App types that all releases have. The folder of each release adds the rest.

variable "listen" {}
variable "vrrp_network" {}
variable "vrrp_address" {}
variable "web" { default = "web/1.0.0" }
variable "notes" { default = "notes/1.0.0" }
variable "page" { default = "old.html" }

locals {
  rollout  = { min_healthy_time = "1s", settle_time = "0s", drain_timeout = "1s" }
  downtime = { min_healthy_time = "1s", settle_time = "0s", allow_downtime = true }
}

resource "homelabops_app" "agent" {
  name     = "agent"
  type     = "agent"
  image    = "agent/1.0.0"
  replicas = 1
  rollout  = local.rollout
}

resource "homelabops_app" "alloy" {
  name     = "alloy"
  type     = "alloy"
  image    = "alloy-standin/1.0.0"
  replicas = 1
  params   = { config = "logging {\n  level = \"info\"\n}\n" }
  rollout  = local.rollout
}

resource "homelabops_app" "nginx" {
  name     = "nginx"
  type     = "nginx"
  image    = "nginx/bookworm"
  replicas = 1
  params   = { sites = { hello = "server {\n  listen 80;\n  return 200 hello;\n}\n" } }
  limits   = { processes = "200" }
  rollout  = local.rollout
}

resource "homelabops_app" "site" {
  name     = "site"
  type     = "static-site"
  image    = "nginx/bookworm"
  replicas = 1
  params   = { content = { "index.html" = "hello", (var.page) = "page" } }
  rollout  = local.rollout
}

resource "homelabops_app" "prometheus" {
  name     = "prometheus"
  type     = "prometheus"
  image    = "prometheus/bookworm"
  version  = "2.42.0"
  replicas = 1
  volumes  = { data = { path = "/var/lib/prometheus", size = "1GiB" } }
  rollout  = local.downtime
}

resource "homelabops_app" "notes" {
  name     = "notes"
  type     = "web-app"
  image    = var.notes
  replicas = 1
  volumes  = { data = { path = "/var/lib/app", size = "1GiB" } }
  rollout  = local.downtime

  secrets_wo         = { token = "not-a-real-secret" }
  secrets_wo_version = 1
}

resource "homelabops_instance" "nas" {
  name        = "nas"
  image       = var.notes
  environment = { STORE_PATH = "/srv", PORT = "8080" }
  files       = { "/etc/motd" = { content = "hello\n", mode = "0640" } }
  volumes     = { data = { path = "/srv", size = "1GiB" } }
  health      = { http = { port = 8080 } }
  rollout     = local.downtime
}

resource "homelabops_app" "proxy" {
  name      = "proxy"
  type      = "haproxy"
  image     = "haproxy/bookworm"
  replicas  = 1
  upstreams = { shop = { app = homelabops_app.shop.name } }
  params    = { frontends = [{ name = "shop", port = 80, upstream = "shop", upstream_port = 8080 }] }
  endpoint  = { listen_address = var.listen, ports = [{ listen = 80 }] }
  rollout   = local.rollout
}

resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = "etcd/bookworm"
  version  = "3.4.23"
  replicas = 1
  rollout  = local.rollout
}

resource "homelabops_app" "db" {
  name      = "db"
  type      = "postgres"
  image     = "postgres/bookworm"
  version   = "15.18"
  replicas  = 2
  upstreams = { dcs = { app = homelabops_app.dcs.name } }
  volumes   = { data = { path = "/var/lib/postgresql/data", size = "1GiB" } }
  rollout   = local.rollout

  secrets_wo         = { superuser = "not-a-real-secret", replication = "not-a-real-secret" }
  secrets_wo_version = 1
}
