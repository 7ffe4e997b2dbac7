package volume

import (
	"crypto/sha256"
	"fmt"
	"strings"
)

// MaxName is the maximum length of the name of a volume or a snapshot, since Incus 6.16.
const MaxName = 64

// withSuffix returns the name of a temporary or spare copy of a volume. If the name would be too long, a hash replaces a part of it.
func withSuffix(volume, suffix string) string {
	if len(volume)+len(suffix) <= MaxName {
		return volume + suffix
	}
	suffix = fmt.Sprintf("-%.3x%s", sha256.Sum256([]byte(volume)), suffix)
	return volume[:MaxName-len(suffix)] + suffix
}

// copyName returns the name that a copy of a volume has until it is complete.
func (s *Store) copyName(volume string) string {
	return withSuffix(volume, "-copy-"+strings.ToLower(s.Run[:min(len(s.Run), 8)]))
}

// spareName returns the name of a volume that keeps the later snapshots of a restored volume. It includes the time, so that a retry never
// reuses an incomplete copy.
func (s *Store) spareName(volume string) string {
	return withSuffix(volume, "-"+s.Clock.Now().UTC().Format("20060102-150405"))
}
