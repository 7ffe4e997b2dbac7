package rollouttest

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// A rollback keeps the data of a candidate on purpose if clients could write, as after an interrupted apply. Checks for leftovers don't count that data.

// Volumes returns the server's volumes, except those that only keep the data of an interrupted apply.
func (s *Sim) Volumes() []incus.StorageVolume {
	return slices.DeleteFunc(s.Server.Volumes(), KeepsInterrupted)
}

// KeepsInterrupted reports whether a volume only keeps the data of an interrupted apply.
func KeepsInterrupted(v incus.StorageVolume) bool {
	source := v.Config["user.copy-of"]
	return source != "" && volume.IsInterrupted(strings.TrimPrefix(v.Name, source+"-"))
}

// WithoutInterrupted removes the snapshots that keep such data.
func WithoutInterrupted(all []incus.StorageVolumeSnapshot, err error) ([]incus.StorageVolumeSnapshot, error) {
	return slices.DeleteFunc(all, func(one incus.StorageVolumeSnapshot) bool {
		return volume.IsInterrupted(one.Name) || strings.Contains(one.Name, "-"+volume.FailedWord+"-")
	}), err
}
