package app

import (
	"fmt"
	"slices"
	"strings"
)

// ownSources are disk sources that Incus creates for each instance.
var ownSources = []string{"agent:config", "cloud-init:config", "tmpfs:", "tmpfs-overlay:"}

// writableDisk describes the source of a writable disk device, such as "folder /srv of the host". It returns "" for root disks,
// read-only disks and disks that Incus creates itself.
func writableDisk(device map[string]string) string {
	source := device["source"]
	switch {
	case source == "", device["path"] == "/", slices.Contains(ownSources, source), IsTrue(device["readonly"]):
		return ""
	case device["pool"] != "":
		return "volume " + source
	case strings.HasPrefix(source, "/dev/"):
		return fmt.Sprintf("disk %s of the host", source)
	case IsHostPath(device):
		return fmt.Sprintf("folder %s of the host", source)
	}
	return "disk " + source
}

// DataDisks describes the writable disks that outlive the instance, in a fixed order.
func DataDisks(devices map[string]map[string]string) (all []string) {
	for _, device := range devices {
		if device["type"] == "disk" && writableDisk(device) != "" {
			all = append(all, writableDisk(device))
		}
	}
	slices.Sort(all)
	return all
}

// HasDataDisk reports whether there are DataDisks.
func HasDataDisk(devices map[string]map[string]string) bool { return len(DataDisks(devices)) > 0 }

// HoldsData is HasDataDisk, but also counts a writable block device.
func HoldsData(devices map[string]map[string]string) bool {
	for _, device := range devices {
		if device["type"] == "unix-block" && device["mode"] != "0444" {
			return true
		}
	}
	return HasDataDisk(devices)
}

// IsHostPath reports whether a device mounts a host path. Such a path can have different content on each node.
func IsHostPath(device map[string]string) bool {
	return device["type"] == "disk" && device["pool"] == "" && strings.HasPrefix(device["source"], "/")
}

// KeyShared marks a device whose host path is in shared storage, and so is the same on all nodes.
const KeyShared = TagPrefix + "shared"

// IsTrue parses a boolean as Incus does.
func IsTrue(text string) bool {
	return slices.Contains([]string{"true", "1", "yes", "on"}, strings.ToLower(text))
}
