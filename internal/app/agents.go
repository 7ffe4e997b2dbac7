package app

// The tags with the settings of an agent, as JSON. A backup's agent has KeyAgent.
const (
	KeyMonitor      = TagPrefix + "monitor"
	KeyDockerSocket = TagPrefix + "docker-socket"
)

// IsAgent reports whether a configuration belongs to the agent of a backup or of a Docker socket, or to a monitor.
func IsAgent(config map[string]string) bool {
	return config[KeyAgent] != "" || config[KeyMonitor] != "" || config[KeyDockerSocket] != ""
}
