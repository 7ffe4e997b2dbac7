package restore

import (
	"context"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file has the snapshots of earlier releases. Those before 4a513180 have no record; see collection.points.

// In format 0, all snapshots had this prefix. It was followed by "update", or by the ID of the apply that had found data on the volume.
const format0Prefix = "homelab-ops-before-"

// isNamed reports whether a snapshot has a name. Earlier releases stored names that are too long for Incus 6.16 and later.
func isNamed(stored, name string) bool { return stored == name || shortened(stored) == name }

// Convert gives the snapshots of an update that was interrupted in format 0 their present names.
func (s *Store) Convert(ctx context.Context, a inventory.App) error {
	for _, key := range a.Keys() {
		old := a.Replicas[key].Active
		for _, i := range a.Replicas[key].Retired {
			if i.Config[app.KeyHeld] != "" {
				old = i // its successor was promoted
			}
		}
		if old == nil || !old.Format0 || old.Unreachable() {
			continue
		}
		p, _, err := s.locate(ctx, format0Prefix+"update", old, nil)
		if err == nil {
			err = s.rename(ctx, p, nameBefore(old))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeExpiry keeps the snapshots of a restore point from expiring. Those of earlier releases have inherited the volume's snapshots.expiry.
func (s *Store) removeExpiry(ctx context.Context, p Point) error {
	for _, one := range p.snapshots {
		if !one.expires || one.holder != one.Name {
			continue
		}
		if err := s.Incus.UseTarget(one.Node).KeepStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, one.name); err != nil {
			return fmt.Errorf("could not remove the expiry date from the snapshots of volume %s: %w", one.holder, err)
		}
	}
	return nil
}
