terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image with etcd."
  default     = "quay.io/coreos/etcd:v3.7.5"
}

resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = var.image
  replicas = 3 # tolerates the loss of one

  # An update gives each new instance an empty volume. etcd copies the data from the other members.
  volumes = { data = { path = "/var/lib/etcd", size = "1GiB" } }

  params = {
    auto_compaction     = "1h"
    quota_backend_bytes = 536870912
  }
}

output "endpoints" {
  value = join(",", [for m in homelabops_app.dcs.instances : "http://${m.ipv4}:2379"])
}
