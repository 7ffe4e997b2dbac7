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

// withSuffix appends a suffix to a volume name, to name a copy of the volume. If the result would exceed MaxName, a hash replaces the end of the
// original name.
func withSuffix(volume, suffix string) string {
	if len(volume)+len(suffix) <= MaxName {
		return volume + suffix
	}
	suffix = fmt.Sprintf("-%.3x%s", sha256.Sum256([]byte(volume)), suffix)
	return volume[:MaxName-len(suffix)] + suffix
}

// minKeptPrefix is the number of leading characters of a name that withSuffix always preserves.
const minKeptPrefix = 16

// NamesOf returns a filter for the names that the volumes of the given Apps or stacks can have, including copies but not log volumes. Given the name
// of a volume, it selects that volume and its copies.
//
// The filter only saves reading unrelated volumes. It may select too many names, so check a volume's tags to find out who owns it.
func NamesOf(holders ...string) incus.Names {
	return func(name string) bool {
		return slices.ContainsFunc(holders, func(holder string) bool {
			start := holder + "-"
			if len(name) == MaxName { // withSuffix may have shortened the name
				start = start[:min(len(start), minKeptPrefix)]
			}
			return name == holder || (strings.HasPrefix(name, start) && !strings.HasSuffix(name, ".log"))
		})
	}
}

// tempCopyName returns the name that a copy of a volume has until it is complete.
func (s *Store) tempCopyName(volume string) string {
	return withSuffix(volume, "-copy-"+strings.ToLower(s.Run[:min(len(s.Run), 8)]))
}

// timestampedName returns a name for a spare, which is a volume that keeps the later snapshots of a restored volume. The name includes the time, so that a
// retry never reuses an incomplete copy.
func (s *Store) timestampedName(volume string) string {
	return withSuffix(volume, "-"+s.Clock.Now().UTC().Format("20060102-150405"))
}
