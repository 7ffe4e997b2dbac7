package rollouttest

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/restore"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// A rollback keeps the data of a candidate on purpose if clients could write, as after an interrupted apply. Checks for leftovers don't count that data.

// Volumes returns the server's volumes, except those that only keep such data.
func (s *Sim) Volumes() []incus.StorageVolume { return slices.DeleteFunc(s.Server.Volumes(), IsSpare) }

// IsSpare reports whether a volume only keeps the snapshots of another one.
func IsSpare(v incus.StorageVolume) bool { return v.Config["user.copy-of"] != "" }

// WithoutInterrupted removes the snapshots that keep such data.
func WithoutInterrupted(all []incus.StorageVolumeSnapshot, err error) ([]incus.StorageVolumeSnapshot, error) {
	return slices.DeleteFunc(all, func(one incus.StorageVolumeSnapshot) bool {
		return strings.HasPrefix(one.Name, restore.InterruptedPrefix) || strings.Contains(one.Name, "-"+volume.FailedWord+"-")
	}), err
}
