terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

variable "database_password" {
  description = "Password of the database. Use only letters and digits."
  type        = string
  sensitive   = true
  ephemeral   = true
}

variable "admin_password" {
  description = "Password of the user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_stack" "miniflux" {
  name  = "miniflux"
  files = ["${path.module}/compose.yaml"]

  secrets_wo         = { DB_PASSWORD = var.database_password, ADMIN_PASSWORD = var.admin_password }
  secrets_wo_version = 1
}
