terraform {
  required_providers {
    homelabops = {
      source = "homelabops/homelabops"
    }
  }
}

provider "homelabops" {}

variable "image" {
  description = "Image with Prometheus."
  default     = "prom/prometheus:v3.5.0"
}

resource "homelabops_app" "metrics" {
  name     = "metrics"
  type     = "prometheus"
  image    = var.image
  replicas = 1

  # The volume survives updates and the deletion of the App.
  volumes = { data = { path = "/var/lib/prometheus", size = "1GiB" } }

  params = {
    retention = "30d"
    config    = <<-EOT
      global:
        scrape_interval: 30s
      scrape_configs:
        - job_name: prometheus
          static_configs:
            - targets: ["localhost:9090"]
    EOT
  }
}

output "address" {
  value = "http://${homelabops_app.metrics.instances["0"].ipv4}:9090"
}
