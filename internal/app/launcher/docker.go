package launcher

// DockerSocket is where Incus listens in a service that mounts Docker's socket. It would fail in a folder that the image lacks.
const DockerSocket = "/dev/docker.sock"

// Docker connects a service to a homelabops_docker_socket. The JSON names are part of app.Format.
type Docker struct {
	Server string   `json:"server"` // see listing.ServerFile
	Paths  []string `json:"paths"`  // of its mounts; each becomes a link to DockerSocket
}
