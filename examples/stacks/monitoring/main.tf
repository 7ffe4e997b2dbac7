terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

variable "admin_password" {
  description = "Password of the user admin."
  type        = string
  sensitive   = true
  ephemeral   = true
}

resource "homelabops_stack" "monitoring" {
  name  = "monitoring"
  files = ["${path.module}/compose.yaml"]

  secrets_wo         = { ADMIN_PASSWORD = var.admin_password }
  secrets_wo_version = 1
}
