package launcher

import "strings"

// LXC 6.0 attaches the mounts with mapped owners after all others, and creates no mount points in them. So Incus can't mount a disk below such a
// mount. The disk gets a path in Nested instead, and the launcher mounts it from there.

// Nested is the folder of those disks. The name of each is the path at which it belongs.
const Nested = "/.launcher-mounts"

// NestedPath returns the path in Nested for a disk that belongs at a path.
func NestedPath(at string) string {
	return Nested + "/" + strings.NewReplacer("%", "%25", "/", "%2F").Replace(at)
}

// FinalPath returns where the software finds the disk with a path. It undoes NestedPath.
func FinalPath(at string) string {
	name, isNested := strings.CutPrefix(at, Nested+"/")
	if !isNested {
		return at
	}
	return strings.NewReplacer("%25", "%", "%2F", "/").Replace(name)
}
