resource "homelabops_docker_socket" "home" {
  name = "home"
}

resource "homelabops_stack" "traefik" {
  name          = "traefik"
  files         = ["${path.module}/compose.yaml"] # mounts /var/run/docker.sock
  docker_socket = homelabops_docker_socket.home.id
}
