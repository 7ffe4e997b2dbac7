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
  database       = "app"          # created at the first start
  server_address = "192.168.1.10" # IP address of the Incus server
}

variable "database_password" {
  description = "Password of the role postgres."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_app" "postgres" {
  name     = "postgres"
  type     = "postgres"
  image    = "postgres:17.10"
  replicas = 1

  environment = { POSTGRES_DB = local.database }
  params      = { postgresql = { shared_buffers = "256MB" } }
  volumes     = { data = { path = "/var/lib/postgresql/data", size = "20GiB" } }

  # Remove this line if only other Apps need the database. They reach it as postgres:5432.
  ports = ["5432:5432"]

  secrets_wo         = { superuser = var.database_password }
  secrets_wo_version = 1
}

output "url" {
  value = "postgres://postgres@${local.server_address}:5432/${local.database}"
}
