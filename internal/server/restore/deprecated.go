package restore

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file handles the snapshots that earlier releases of the provider have taken. They can have other names than those of the current release, and
// an expiry date.

// format0Prefix begins the names of all snapshots in format 0, the oldest version of the provider's metadata (see app.Format). It was followed by
// "update", or by the ID of the apply that had found existing data on the volume.
const format0Prefix = "homelab-ops-before-"

// matchesName reports whether the stored name of a snapshot corresponds to name. Earlier releases stored names that are too long for Incus 6.16 and
// later, so the shortened form matches too.
func matchesName(stored, name string) bool { return stored == name || shortenName(stored) == name }

// ConvertFormat0 renames the snapshots that an interrupted update has left in format 0 to the names that the current release expects.
func (s *Store) ConvertFormat0(ctx context.Context, a inventory.App) error {
	for _, key := range a.Keys() {
		old := a.Replicas[key].Active
		for _, i := range a.Replicas[key].Retired {
			if wasSuspended := i.Config[app.KeySuspension] != ""; wasSuspended { // an update has stopped it and kept it for a rollback
				old = i // that update got as far as promoting this instance's successor
			}
		}
		if old == nil || !old.Format0 || old.Unreachable() {
			continue
		}

		p, _, err := s.findReplicaPoint(ctx, format0Prefix+"update", old, nil) // search only the volumes that old mounts
		if err == nil {
			err = s.renameSnapshots(ctx, p, nameBeforeReplacing(old))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeExpiry removes the expiry date from the snapshots of a restore point. Snapshots taken by earlier releases inherited one from the volume's
// snapshots.expiry.
func (s *Store) removeExpiry(ctx context.Context, p Point) error {
	for _, snap := range p.snapshots {
		if !snap.hasExpiry || snap.isOnSpare() {
			continue
		}
		if err := s.Incus.UseTarget(snap.Node).KeepStoragePoolVolumeSnapshot(ctx, snap.Pool, snap.storedOn, snap.snapshotName); err != nil {
			return fmt.Errorf("could not remove the expiry date from the snapshots of volume %s: %w", snap.storedOn, err)
		}
	}
	return nil
}
