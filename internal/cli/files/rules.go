package files

import (
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Owner is a user and a group, as an instance sees them.
type Owner struct{ UID, GID int }

// ownerOf returns the owner of a copy. recorded is that in a backup, and replaced that of the file in its place; each may be nil.
// Many images start as root and then become the user who has their data, so the folder tells more than root does.
func ownerOf(recorded, replaced *Owner, user, folder Owner) Owner {
	switch {
	case recorded != nil:
		return *recorded
	case replaced != nil:
		return *replaced
	case user.UID != 0:
		return user
	}
	return folder
}

// storage describes the volume or the folder behind a path of an instance.
type storage int

const (
	rootDisk storage = iota
	inVolume
	onServer
	onlyRunning // a tmpfs, a share or the kernel
)

// location says where the data at a path of an instance is.
type location struct {
	storage      storage
	pool, volume string
	path         string // in the storage
	mount        string // in the instance
	readOnly     bool
}

// locate finds a path that has no links. shares has the paths at which the launcher mounts one.
func locate(name string, devices map[string]map[string]string, shares []string) location {
	mounts := map[string]location{}
	for _, at := range append([]string{"/dev", "/proc", "/run", "/sys"}, shares...) {
		mounts[at] = location{storage: onlyRunning}
	}
	for _, device := range devices {
		if device["type"] == "disk" {
			mounts[path.Join("/", launcher.FinalPath(device["path"]))] = locationOf(device)
		}
	}

	for at := name; at != "/"; at = path.Dir(at) {
		if found, isMount := mounts[at]; isMount {
			found.mount = at
			found.path = path.Join("/", found.path, strings.TrimPrefix(name, at))
			return found
		}
	}
	return location{path: name}
}

func locationOf(disk map[string]string) location {
	switch {
	case disk["pool"] != "":
		volume, inside, _ := strings.Cut(disk["source"], "/")
		return location{storage: inVolume, pool: disk["pool"], volume: volume, path: inside, readOnly: app.IsTrue(disk["readonly"])}
	case app.IsHostPath(disk):
		return location{storage: onServer, path: disk["source"]}
	}
	return location{storage: onlyRunning}
}
