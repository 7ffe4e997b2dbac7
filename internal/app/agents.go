package app

// An agent is a helper instance that the provider runs to take backups, to monitor the workloads, or to serve the Docker API.

// Keys of the tags that hold an agent's settings, as JSON. A backup agent's tag is KeyAgent, among the backup tags.
const (
	KeyMonitor      = TagPrefix + "monitor"
	KeyDockerSocket = TagPrefix + "docker-socket"
)

// IsAgent reports whether an instance configuration belongs to a backup agent, a monitor or the agent of a homelabops_docker_socket.
func IsAgent(config map[string]string) bool {
	return config[KeyAgent] != "" || config[KeyMonitor] != "" || config[KeyDockerSocket] != ""
}
