mock_provider "homelabops" {
  mock_resource "homelabops_app" {
    defaults = {
      id        = "default/mock"
      endpoints = ["tcp://0.0.0.0:443"]
      instances = { "0" = { instance = "shop-0-g0" } }
    }
  }
}

override_resource {
  target = homelabops_app.database
  values = { id = "default/shop-db" }
}

variables {
  name              = "shop"
  image             = "example/shop:1.0.0"
  port              = 8080
  domain            = "shop.example.net"
  database_password = "only4tests"
  secrets           = {} # a test in Terraform 1.11 has to set each ephemeral variable
}

run "one_server" {
  assert {
    condition     = homelabops_app.app.upstreams["database"] == { app = "default/shop-db", restore = true }
    error_message = "A rollback must restore the database."
  }

  assert {
    condition     = output.instances == ["shop-0-g0"] && output.endpoints == ["tcp://0.0.0.0:443"]
    error_message = "The outputs must name the instances and the addresses of the proxy."
  }
}

run "cluster" {
  variables {
    network        = "overlay"
    listen_address = "192.168.1.241"
    proxy_nodes    = ["m1", "m2", "m3"]
  }

  assert {
    condition     = homelabops_app.proxy[0].replicas == "per-node" && homelabops_app.proxy[0].ports == null
    error_message = "Each node must have a proxy behind the endpoint."
  }
}

run "plain_cluster" {
  variables {
    network     = "hl-site"
    proxy_nodes = ["m1", "m2", "m3"]
  }

  assert {
    condition     = homelabops_app.proxy[0].endpoint == null && length(homelabops_app.proxy[0].ports) == 2
    error_message = "Each node must publish the ports of its proxy."
  }
}

run "shared_proxy" {
  variables {
    listen_address = null
  }

  assert {
    condition     = length(homelabops_app.proxy) == 0 && output.sites["shop.example.net"].upstream == one(keys(output.upstreams))
    error_message = "The outputs must be enough for another Caddy."
  }
}

run "replicas_with_volumes" {
  command = plan

  variables {
    replicas = 2
    volumes  = { uploads = { path = "/uploads" } }
  }

  expect_failures = [var.replicas]
}
