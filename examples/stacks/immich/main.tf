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

resource "homelabops_stack" "immich" {
  name  = "immich"
  files = ["${path.module}/compose.yaml"]

  rollout = { healthy_deadline = "15m" }

  # With a homelabops_backup. Immich downloads its models again.
  # backup = { to = homelabops_backup.offsite.id, exclude = ["models"] }

  secrets_wo         = { DB_PASSWORD = var.database_password }
  secrets_wo_version = 1
}
