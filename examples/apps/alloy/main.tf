terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image with Grafana Alloy."
  default     = "grafana/alloy:v1.10.0"
}

resource "homelabops_app" "telemetry" {
  name     = "telemetry"
  type     = "alloy"
  image    = var.image
  replicas = 1

  params = {
    config = <<-EOT
      logging {
        level = "info"
      }

      prometheus.exporter.unix "node" {
      }
    EOT
  }
}
