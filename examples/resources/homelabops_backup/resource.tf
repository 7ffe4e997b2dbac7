variable "backup_password" {
  type      = string
  ephemeral = true
}

resource "homelabops_backup" "offsite" {
  name       = "offsite"
  repository = "rest:http://nas.example.net:8000/homelab"
  schedule   = "30 3 * * *"
  keep       = { daily = 7, weekly = 4, monthly = 12 }

  secrets_wo         = { RESTIC_PASSWORD = var.backup_password }
  secrets_wo_version = 1
}
