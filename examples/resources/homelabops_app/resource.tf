resource "homelabops_app" "web" {
  name     = "web"
  type     = "nginx"
  image    = "nginx:1.28.0"
  replicas = 2
  ports    = ["8080:80"]
}
