package app

// KeyMonitor is on the instance of a homelabops_monitor: its settings, as JSON.
const KeyMonitor = TagPrefix + "monitor"

// IsAgent reports whether a configuration belongs to a backup's agent or to a monitor.
func IsAgent(config map[string]string) bool {
	return config[KeyAgent] != "" || config[KeyMonitor] != ""
}
