package rollouttest

import (
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// The rollback of an interrupted apply keeps the data of its candidate on purpose. Checks for leftovers don't count that data.

// Volumes returns the server's volumes, except those that only keep the data of an interrupted apply.
func (s *Sim) Volumes() []incus.StorageVolume {
	return slices.DeleteFunc(s.Server.Volumes(), KeepsInterrupted)
}

// KeepsInterrupted reports whether a volume only keeps the data of an interrupted apply.
func KeepsInterrupted(v incus.StorageVolume) bool {
	source := v.Config["user.copy-of"]
	return source != "" && volume.IsInterrupted(strings.TrimPrefix(v.Name, source+"-"))
}

// WithoutInterrupted removes the snapshots that keep the data of an interrupted apply.
func WithoutInterrupted(all []incus.StorageVolumeSnapshot, err error) ([]incus.StorageVolumeSnapshot, error) {
	return slices.DeleteFunc(all, func(one incus.StorageVolumeSnapshot) bool { return volume.IsInterrupted(one.Name) }), err
}
