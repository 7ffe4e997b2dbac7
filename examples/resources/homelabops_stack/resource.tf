resource "homelabops_stack" "paperless" {
  name  = "paperless"
  files = ["${path.module}/paperless/docker-compose.yml"]

  follow_tags = true
  overrides   = { webserver = { health = { http = { port = 8000 } } } }
}
