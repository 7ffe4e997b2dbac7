terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

variable "folder" {
  description = "Folder with common.env, and with one folder for each stack."
  type        = string
}

variable "domain" {
  description = "Domain in which each stack gets a host name."
  type        = string
}

resource "homelabops_stack" "this" {
  for_each = toset([for file in fileset(var.folder, "*/compose.yaml") : dirname(file)])

  name      = each.key
  files     = ["${var.folder}/${each.key}/compose.yaml"]
  env_files = ["${var.folder}/common.env"]
  contents  = [templatefile("${path.module}/host.yaml.tftpl", { host = "${each.key}.${var.domain}" })]
}

output "backends" {
  value = {
    for name, stack in homelabops_stack.this :
    name => "${stack.services["web"].address}:${stack.services["web"].port}"
  }
}
