package volume

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file deals with pools that can restore only the latest snapshot of a volume, such as ZFS. On these pools, a later snapshot blocks a rollback.
// The provider then either replaces the volume with a clone (see exchange.go), or moves the later snapshot to a spare: a separate volume that is kept
// only for its snapshots.

func (s *Store) restoresOnlyLatest(ctx context.Context, pool string) (bool, error) {
	p, err := s.Incus.GetStoragePool(ctx, pool)
	return err == nil && fleet.Pool{Driver: p.Driver}.RestoresOnlyLatest(), err
}

// CheckExisting warns about each volume configured with `existing` whose rollback could be blocked by a later snapshot. Such a volume belongs to the
// user, so the provider never replaces it with a clone.
func (s *Set) CheckExisting() []inventory.Problem {
	var all []inventory.Problem
	for _, v := range s.Unshared() {
		if pool := fleet.Find(s.store.Pools, v.Pool); v.Want.Existing != "" && pool.RestoresOnlyLatest() {
			all = append(all, inventory.Problem{WarningTitle: "Later snapshots block a rollback", Err: fmt.Errorf("pool %q (%s) restores "+
				"only the latest snapshot, "+
				"and the provider never replaces the existing volume %q. If a schedule or another tool takes a snapshot during a failed update, "+
				"the App stays down until you delete that snapshot. Pause such tools during the apply", pool.Name, pool.Driver, v.Name)})
		}
	}
	return all
}

// spareSettings returns the settings for a spare of the named volume, based on that volume's config. The spare belongs to no App and takes no
// scheduled snapshots.
func spareSettings(volume string, config map[string]string) incus.StorageVolumePut {
	config = maps.Clone(config)
	maps.DeleteFunc(config, func(key, _ string) bool { return app.IsReservedKey(key) || key == "snapshots.schedule" })
	limitsOnlyFiles := config["size"] != "" && config[refQuotaKey] == "true" && config["block.filesystem"] == "" // a ZFS refquota on a file system
	if limitsOnlyFiles {
		config["size"] = unlimited // the volume may be full, so its copy may not fit into the same limit
	}
	config[spareKey] = volume // this also keeps config from being empty, in which case a copy would inherit the source's tags
	return incus.StorageVolumePut{Description: "volume " + volume + " before a rollback", Config: config}
}

// SnapshotBlocks reports whether taking a new snapshot of a volume would prevent the restore of an earlier one. That is the case if the pool restores only
// the latest snapshot, and the volume can't be replaced with a clone. isManaged says whether the provider manages the volume.
func (s *Store) SnapshotBlocks(ctx context.Context, place inventory.Location, volume string, isManaged bool) (bool, error) {
	if blocks, err := s.restoresOnlyLatest(ctx, place.Pool); err != nil || !blocks {
		return false, err
	}
	canExchange, err := s.canExchange(ctx, place, volume, isManaged)
	return !canExchange, err
}

// MoveSnapshot moves a snapshot to a new spare, and returns the spare's name. It copies the whole volume, because a clone would depend on the
// snapshot and prevent its deletion.
func (s *Store) MoveSnapshot(ctx context.Context, place inventory.Location, volume, snapshot string) (string, error) {
	client, name := s.at(place), s.timestampedName(volume)
	have, _, err := client.GetStoragePoolVolume(ctx, place.Pool, volume)
	if err != nil {
		return "", err
	}

	spare := spareSettings(volume, have.Config)
	from := incus.StorageVolumeSource{Pool: place.Pool, Name: volume}
	err = s.copyInPool(ctx, place.Node, from, incus.StorageVolume{Name: name, Description: spare.Description, Config: spare.Config})

	// After a temporary error, the caller retries with a new copy, so delete this one. Nothing is lost: the volume still has the snapshot.
	if retry.Temporary(err) {
		// The phase Copying makes deleteCopy wait until the server has finished copying.
		unfinished := incus.StorageVolume{Name: name, Config: map[string]string{app.KeyPhase: string(app.Copying)}}
		err = errors.Join(err, s.deleteCopy(ctx, place, &unfinished))
	}
	if err != nil {
		return "", err
	}
	return name, retry.WhileTemporary(ctx, s.Clock, func() error { return deleteSnapshot(ctx, client, place.Pool, volume, snapshot) })
}

// blockingSnapshots returns the later snapshots that prevent the pool from restoring a snapshot in place. They must be found before the restore is tried,
// because with zfs.remove_snapshots, Incus would delete them instead of failing.
func (s *Store) blockingSnapshots(ctx context.Context, place inventory.Location, volume, snapshot string) ([]string, error) {
	all, err := snapshotNames(ctx, s.at(place), place.Pool, volume)
	later := all[slices.Index(all, snapshot)+1:]
	if err != nil || len(later) == 0 {
		return nil, err
	}
	if blocks, err := s.restoresOnlyLatest(ctx, place.Pool); err != nil || !blocks {
		return nil, err
	}
	return later, nil
}

// blockedError explains how to unblock the restore of a volume that can't be replaced. later is empty if Incus doesn't list the blocking snapshots,
// because another tool has taken them directly in ZFS.
func blockedError(pool, volume string, later []string) error {
	what := "another tool has taken a later one (see `zfs list -t snapshot`). Delete it and apply again"
	if len(later) > 0 {
		what = fmt.Sprintf("the volume has later ones: %s. Run `incus storage volume snapshot delete %s %s NAME` for each of them",
			strings.Join(later, ", "), pool, volume)
	}
	return fmt.Errorf("the pool restores only the latest snapshot, but %s. "+
		"The provider can't replace the volume instead, because it isn't only this App's", what)
}
