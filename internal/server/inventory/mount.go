package inventory

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Mount is a custom volume of an instance.
type Mount struct {
	Volume string // name of the Incus volume
	Pool   string
	Local  bool // the pool is local to the instance's node
}

// Location is the location of a volume. Volumes with the same name in different places are different volumes.
type Location struct {
	Pool string
	Node string // empty if all nodes share the pool
}

func (p Location) String() string {
	if p.Node == "" {
		return "pool " + p.Pool
	}
	return fmt.Sprintf("pool %s on node %s", p.Pool, p.Node)
}

// MountsOf returns the custom volumes that the devices mount, keyed by device name. A log is not among them.
func MountsOf(devices map[string]map[string]string) map[string]Mount {
	mounts := map[string]Mount{}
	for name, device := range devices {
		if device["type"] == "disk" && device["pool"] != "" && device["source"] != "" && name != app.LogDevice {
			mounts[name] = Mount{Volume: volumeOf(device), Pool: device["pool"]}
		}
	}
	return mounts
}

// volumeOf returns the volume of a disk device, without the path in it.
func volumeOf(device map[string]string) string {
	if name, _, inside := strings.Cut(device["source"], "/"); inside && device["pool"] != "" {
		return name
	}
	return device["source"]
}

// LocationOf returns the location of a device's volume.
func (i *Instance) LocationOf(device string) Location {
	m := i.Mounts[device]
	if m.Local {
		return Location{Pool: m.Pool, Node: i.Node}
	}
	return Location{Pool: m.Pool}
}

// VolumeAt returns the name of the volume that a disk device mounts, or "" if there is none.
func (i *Instance) VolumeAt(device string) string {
	if i == nil || i.OwnDevices[device]["type"] != "disk" {
		return ""
	}
	return volumeOf(i.OwnDevices[device])
}

// MountedPools returns the storage pools of the App's mounted volumes, including the pools remembered in a.Pools.
func (a App) MountedPools() []string {
	names := slices.Clone(a.Pools)
	for _, i := range a.Instances() {
		for _, m := range i.Mounts {
			names = append(names, m.Pool)
		}
	}
	return names
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }
