terraform {
  required_version = ">= 1.11" # for write-only arguments

  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "admin_password" {
  description = "Initial password of the user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "database_password" {
  description = "Password of the database. Use only letters and digits."
  type        = string
  sensitive   = true
  ephemeral   = true
}

module "grafana" {
  source = "../"

  name        = "grafana"
  image       = "grafana/grafana:12.4.15"
  port        = 3000
  health_path = "/api/health"
  volumes     = { data = { path = "/var/lib/grafana", size = "5GiB" } }

  domain         = "grafana.example.net"
  listen_address = "192.168.1.10"

  environment = {
    GF_SERVER_ROOT_URL               = "https://grafana.example.net"
    GF_SECURITY_ADMIN_PASSWORD__FILE = "/etc/homelab-ops/secrets/admin"
    GF_DATABASE_TYPE                 = "postgres"
    GF_DATABASE_HOST                 = "grafana-db"
    GF_DATABASE_NAME                 = "grafana"
    GF_DATABASE_USER                 = "grafana"
    GF_DATABASE_PASSWORD__FILE       = "/etc/homelab-ops/secrets/database"
  }

  database_password = var.database_password
  secrets           = { admin = var.admin_password }
}
