package launcher

import "strings"

// This file works around a limitation of LXC 6.0: it attaches ID-mapped mounts after all other mounts, and creates no mount points inside them. Incus
// therefore can't mount a disk below an ID-mapped mount. The provider mounts such a disk in the folder NestedFolder instead, and the launcher mounts it
// from there at its intended path.

// NestedFolder is the folder in which Incus mounts these disks. Each disk's name in the folder is its intended path, escaped.
const NestedFolder = "/.launcher-mounts"

// NestedPath returns the path in NestedFolder for a disk whose intended path is mountPath.
func NestedPath(mountPath string) string {
	return NestedFolder + "/" + strings.NewReplacer("%", "%25", "/", "%2F").Replace(mountPath)
}

// FinalPath returns the path at which the program sees a disk that Incus mounts at devicePath. It is the inverse of NestedPath, and returns a path
// outside NestedFolder unchanged.
func FinalPath(devicePath string) string {
	name, isNested := strings.CutPrefix(devicePath, NestedFolder+"/")
	if !isNested {
		return devicePath
	}
	return strings.NewReplacer("%25", "%", "%2F", "/").Replace(name)
}
