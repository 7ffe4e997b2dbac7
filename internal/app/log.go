package app

import "strings"

// Keys of the tags about logs.
const (
	KeyLog = TagPrefix + "log" // for custom volumes: "true" if it has the log of a replica. Such a volume is no data.
	// KeyStarted is when an apply has last started an instance with a log, in the server's Unix time. Later starts are restarts.
	KeyStarted = TagPrefix + "started"
)

// LogDevice is the device with the log of an instance's replica. The provider adds it, and no hash has it.
const LogDevice = "homelab-ops.log"

// LogVolume returns the name of the volume with the log of a replica. No App has a dot in its name.
func LogVolume(app, key string) string {
	if key == "0" {
		return app + ".log"
	}
	return app + "." + hostLabel(key) + ".log"
}

// LogVolumeOn is LogVolume for a node of a cluster. Incus finds a volume without its node if no other node has that name.
func LogVolumeOn(node, app, key string) string {
	return strings.TrimSuffix(LogVolume(app, key), "log") + "on." + hostLabel(node) + ".log"
}
