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
  retention      = "30d"          # how long Prometheus keeps the metrics
  server_address = "192.168.1.10" # IP address of the Incus server
}

variable "admin_password" {
  description = "Initial password of the user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_app" "grafana" {
  name     = "grafana"
  type     = "generic-stateful"
  image    = "grafana/grafana:12.4.15"
  replicas = 1

  # On a cluster, this selects the node in the cluster group "manager".
  deployment_mode = "standalone"

  environment = { GF_SECURITY_ADMIN_PASSWORD__FILE = "/etc/homelab-ops/secrets/admin" }
  upstreams   = { prometheus = { app = homelabops_app.prometheus.id, restore = false } } # Grafana only reads
  volumes     = { data = { path = "/var/lib/grafana", size = "5GiB" } }
  ports       = ["3000:3000"]
  health      = { http = { port = 3000, path = "/api/health" } }

  files = {
    "/etc/grafana/provisioning/datasources/prometheus.yaml" = {
      content = yamlencode({
        apiVersion  = 1
        datasources = [{ name = "Prometheus", type = "prometheus", access = "proxy", url = "http://prometheus:9090", isDefault = true }]
      })
    }
  }

  secrets_wo         = { admin = var.admin_password }
  secrets_wo_version = 1
}

resource "homelabops_app" "prometheus" {
  name     = "prometheus"
  type     = "prometheus"
  image    = "prom/prometheus:v3.5.1"
  replicas = 1

  deployment_mode = "standalone"

  params  = { retention = local.retention, args = ["--web.enable-remote-write-receiver"] }
  volumes = { data = { path = "/prometheus", size = "20GiB" } }
}

data "homelabops_nodes" "all" {}

resource "homelabops_app" "alloy" {
  name     = "alloy"
  type     = "alloy"
  image    = "grafana/alloy:v1.10.1"
  replicas = "per-node"
  nodes    = data.homelabops_nodes.all.names

  params    = { config = file("${path.module}/config.alloy") }
  upstreams = { prometheus = { app = homelabops_app.prometheus.id } }

  # The instance's own /proc describes only the instance.
  devices = { proc = { type = "disk", source = "/proc", path = "/host/proc", readonly = "true" } }
}

output "url" {
  value = "http://${local.server_address}:3000"
}
