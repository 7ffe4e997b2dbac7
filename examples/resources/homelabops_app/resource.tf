resource "homelabops_app" "web" {
  name     = "web"
  type     = "nginx"
  image    = "nginx:1.28.0"
  replicas = 2
  endpoint = { listen_address = "203.0.113.7", ports = [{ listen = 80 }] }
}
