package app

// KeyMonitor is on the instance of a homelabops_monitor: its settings, as JSON.
const KeyMonitor = TagPrefix + "monitor"

// IsAgent reports whether a configuration is that of a backup's agent or of a monitor.
func IsAgent(config map[string]string) bool {
	return config[KeyAgent] != "" || config[KeyMonitor] != ""
}
