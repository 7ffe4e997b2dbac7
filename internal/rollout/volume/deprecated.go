package volume

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// In format 0, all snapshots had this prefix. It was followed by "update", or by the ID of the apply that had found data on the volume.
const format0Prefix = "homelab-ops-before-"

// isFormat0 reports whether the provider took a snapshot in format 0. No such snapshot is needed after a successful apply.
func isFormat0(snapshot string) bool { return strings.HasPrefix(snapshot, format0Prefix) }

// RenameFormat0Snapshots gives the snapshots of an update that was interrupted in format 0 their present names.
func (s *Store) RenameFormat0Snapshots(ctx context.Context, a inventory.App) error {
	const former = format0Prefix + "update"
	for _, key := range a.Keys() {
		old := a.Replicas[key].Active
		for _, i := range a.Replicas[key].Retired {
			if i.Config[app.KeyHeld] != "" {
				old = i // its successor was promoted
			}
		}
		if old == nil || !old.Format0 || old.Unreachable {
			continue
		}
		name := snapshotName(UpdateSnapshot(old.Tags))
		err := s.eachMount(ctx, old, func(at Incus, _ string, mounted inventory.Mount) error {
			pool, volume := mounted.Pool, mounted.Volume
			all, err := snapshotNames(ctx, at, pool, volume)
			if err != nil || !slices.Contains(all, former) {
				return err
			}
			op, err := at.RenameStoragePoolVolumeSnapshot(ctx, pool, volume, former, name)
			if err == nil {
				err = op.Wait(ctx)
			}
			if err != nil {
				return fmt.Errorf("could not rename snapshot %s of volume %s to %s: %w", former, volume, name, err)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}
