package launcher

import "strings"

// This file works around a limitation of LXC 6.0: it attaches ID-mapped mounts after all other mounts, and creates no mount points inside them. Incus
// therefore can't mount a disk below an ID-mapped mount. The provider mounts such a disk in the folder Nested instead, and the launcher mounts it
// from there at its intended path.

// Nested is the folder in which Incus mounts these disks. Each disk's name in the folder is its intended path, escaped.
const Nested = "/.launcher-mounts"

// NestedPath returns the path in Nested for a disk whose intended path is mountPath.
func NestedPath(mountPath string) string {
	return Nested + "/" + strings.NewReplacer("%", "%25", "/", "%2F").Replace(mountPath)
}

// FinalPath returns the path at which the program sees a disk that Incus mounts at devicePath. It is the inverse of NestedPath, and returns a path
// outside Nested unchanged.
func FinalPath(devicePath string) string {
	name, isNested := strings.CutPrefix(devicePath, Nested+"/")
	if !isNested {
		return devicePath
	}
	return strings.NewReplacer("%25", "%", "%2F", "/").Replace(name)
}
