package launcher

// DockerSocket is the path at which Incus's proxy device listens inside a service that mounts the Docker socket. The device doesn't use the path of
// the mount itself, because it would fail if the image lacks the parent folder.
const DockerSocket = "/dev/docker.sock"

// Docker holds the settings that connect a service to a homelabops_docker_socket, which emulates the Docker API. The JSON names are part of app.Format.
type Docker struct {
	Server string   `json:"server"` // path of the socket on the server; see listing.ServerFile
	Paths  []string `json:"paths"`  // paths at which the service mounts the socket; each becomes a symbolic link to DockerSocket
}
