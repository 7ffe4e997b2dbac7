package volume

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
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

// keptOfName is how much of a name withSuffix leaves at least.
const keptOfName = 16

// NamesOf selects the names that the volumes of some Apps or stacks can have, and their copies, but not their logs. A volume also selects
// itself and its copies. The tags decide whose a volume is: this only saves reading the others.
func NamesOf(holders ...string) incus.Names {
	return func(name string) bool {
		return slices.ContainsFunc(holders, func(holder string) bool {
			start := holder + "-"
			if len(name) == MaxName {
				start = start[:min(len(start), keptOfName)]
			}
			return name == holder || (strings.HasPrefix(name, start) && !strings.HasSuffix(name, ".log"))
		})
	}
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
