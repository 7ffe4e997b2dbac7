package listing

import (
	"crypto/sha256"
	"fmt"
)

// Paths in the agent's instance.
const (
	// Program is the path of the agent's executable. The executable serves the Docker API when it is started under this name.
	Program = "/usr/local/bin/docker-api"
	// Address is the socket on which the agent listens. It is an abstract Unix socket, which needs no folder and leaves no file behind.
	Address = "@docker"
)

// AgentDevice is the name of the proxy device that forwards ServerFile to the agent.
const AgentDevice = "socket"

// ServerFile returns the path of the socket file, on every node, through which services reach the homelabops_docker_socket with the given ID. Only
// root can open the file.
func ServerFile(id string) string {
	return fmt.Sprintf("/run/homelabops-docker-%.8x.sock", sha256.Sum256([]byte(id)))
}
