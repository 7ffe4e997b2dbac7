package app

import "strings"

// A replica's output is kept in a custom volume of its own, so that the log survives when the instance is replaced. This file defines the names and
// tags for these log volumes.

// Keys of the tags that concern logs.
const (
	// KeyLog is "true" on a custom volume that holds a replica's log. Such a volume doesn't count as application data.
	KeyLog = TagPrefix + "log"
	// KeyStarted is the time at which an apply last started the instance, in Unix seconds by the server's clock. Any later start is a restart. Only
	// instances with a log volume have this tag.
	KeyStarted = TagPrefix + "started"
)

// LogDevice is the name of the disk device that mounts the log volume. The provider adds it, and leaves it out of the hashes that trigger a rollout.
const LogDevice = "homelab-ops.log"

// LogVolume returns the name of the log volume for a replica, whose key is its ordinal or its node. The name can't collide with other volumes,
// because App names have no dot.
func LogVolume(app, key string) string {
	if key == "0" { // the first replica
		return app + ".log"
	}
	return app + "." + hostLabel(key) + ".log"
}

// LogVolumeOn is like LogVolume, but for a node of a cluster. It includes the node in the name, because Incus can find a volume without being told
// its node only if no other node has a volume of the same name.
func LogVolumeOn(node, app, key string) string {
	return strings.TrimSuffix(LogVolume(app, key), "log") + "on." + hostLabel(node) + ".log"
}
