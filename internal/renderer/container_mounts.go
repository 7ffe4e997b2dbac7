package renderer

import (
	"crypto/sha256"
	"fmt"
	"strconv"
)

// SharedMemoryPath is the path of the tmpfs whose size is set by the argument shm_size.
const SharedMemoryPath = "/dev/shm"

// KeepsRun is the path of a marker file that makes /run non-empty. Incus 7.0.2 would cover an empty /run with a tmpfs, and so hide the image's folder and
// its owner.
const KeepsRun = "/run/.homelab-ops"

// HostPath describes what a device expects at the path that it mounts from the server; see AppSpec.HostPaths.
type HostPath int

// The values of HostPath.
const (
	ExistingPath  HostPath = iota // a folder or a file, which is not created if it is missing
	CreatedFolder                 // a folder or a file; if it is missing, a folder is created
	DeviceFolder                  // a folder with devices, such as /dev/snd
)

// Tmpfs is an in-memory file system that is mounted in a container.
type Tmpfs struct {
	Path string
	Size int64 // in bytes; 0 for the kernel's default, half of the server's memory
	// Options holds those of the mount options "mode", "uid" and "gid" that the user has set.
	Options map[string]string
}

// DeviceName returns the name of the Incus device. It depends only on the path.
func (t Tmpfs) DeviceName() string {
	if t.Path == SharedMemoryPath {
		return "tmpfs-shm"
	}
	sum := sha256.Sum256([]byte(t.Path))
	return fmt.Sprintf("tmpfs-%x", sum[:4])
}

// Device returns the configuration of the Incus device that provides the mount.
func (t Tmpfs) Device() map[string]string {
	device := map[string]string{"type": "disk", "source": "tmpfs:", "path": t.Path}
	if t.Size > 0 {
		device["size"] = strconv.FormatInt(t.Size, 10) + "B"
	}
	for name, value := range t.Options {
		device["initial."+name] = value
	}
	return device
}
