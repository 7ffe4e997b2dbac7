package files

import (
	"path"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file contains two rules of a copy: who owns a copied file, and which storage is behind a path in an instance.

// Owner is a user ID and a group ID, as seen inside an instance.
type Owner struct{ UID, GID int }

// ownerOf chooses the owner of a copied file. In order of preference, that is the owner recorded in the backup, the owner of the file being replaced
// (either may be nil), the user who runs the software, and the owner of the parent folder.
//
// The folder's owner is preferred to root, because many images start as root and then switch to the user who owns their data.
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

// storage is the kind of storage behind a path in an instance.
type storage int

const (
	rootDisk         storage = iota
	inVolume                 // an Incus storage volume
	onServer                 // a file or folder of the server
	onlyWhileRunning         // exists only while the instance runs: a tmpfs, a network share, or a kernel file system
)

// location describes where the data behind a path in an instance is stored.
type location struct {
	storage      storage
	pool, volume string
	path         string // the path within the storage
	mountPoint   string // the mount point in the instance; empty for the root disk
	readOnly     bool
}

// mountTable holds the mounts of an instance, by their paths.
type mountTable map[string]location

// mountsOf returns the mounts of an instance. devices are its Incus devices, and shares are the mount points of its network shares.
func mountsOf(devices map[string]map[string]string, shares []string) mountTable {
	mounts := mountTable{}
	for _, at := range append([]string{"/dev", "/proc", "/run", "/sys"}, shares...) {
		mounts[at] = location{storage: onlyWhileRunning}
	}
	// Incus mounts some disks at an intermediate path. FinalPath returns the path at which the instance's software sees a disk.
	for _, device := range devices {
		if device["type"] == "disk" {
			mounts[path.Join("/", launcher.FinalPath(device["path"]))] = locationOf(device)
		}
	}
	return mounts
}

// locate returns the location of a path, which must not contain symbolic links, by finding the innermost mount above it.
func (mounts mountTable) locate(name string) location {
	name = path.Join("/", name)
	for at := name; at != "/"; at = path.Dir(at) {
		if found, isMount := mounts[at]; isMount {
			found.mountPoint = at
			found.path = path.Join("/", found.path, strings.TrimPrefix(name, at))
			return found
		}
	}
	return location{path: name}
}

// locationOf returns the location that an Incus disk device mounts.
func locationOf(disk map[string]string) location {
	switch {
	case disk["pool"] != "":
		volume, inside, _ := strings.Cut(disk["source"], "/")
		return location{storage: inVolume, pool: disk["pool"], volume: volume, path: inside, readOnly: app.IsTrue(disk["readonly"])}
	case app.IsHostPath(disk):
		return location{storage: onServer, path: disk["source"]}
	}
	return location{storage: onlyWhileRunning}
}
