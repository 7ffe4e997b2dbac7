package volume

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// moveLaterSnapshots prepares a restore in a pool that can restore only the latest snapshot of a volume, such as ZFS. If there are later
// snapshots, it copies the volume with all snapshots to a new volume. It then deletes the later snapshots from the original.
func (s *Store) moveLaterSnapshots(ctx context.Context, at Incus, pool, volume string, later []string) error {
	if len(later) == 0 {
		return nil
	}
	if blocks, err := s.restoresOnlyLatest(ctx, pool); err != nil || !blocks {
		return err
	}
	have, _, err := at.GetStoragePoolVolume(ctx, pool, volume)
	if err != nil {
		return err
	}
	names := strings.Join(later, ", ")
	blocked := fmt.Sprintf("the pool restores only the latest snapshot, but the volume has later ones: %s. "+
		"Run `incus storage volume snapshot delete %s %s NAME` for each of them", names, pool, volume)
	if have.Config[app.KeyApp] != s.App {
		return fmt.Errorf("%s. The provider doesn't delete these snapshots, because this App doesn't manage the volume", blocked)
	}
	name := s.spareName(volume, "")
	if err := backUp(ctx, at, pool, have, name); err != nil {
		return fmt.Errorf("%s. The provider could not move them to a new volume: %w", blocked, err)
	}
	s.Warn("Snapshots moved", "the pool restores only the latest snapshot, so the later snapshots of volume %s (%s) were moved to the new volume %s. "+
		"Delete that volume if you don't need them.", volume, names, name)
	for _, snapshot := range slices.Backward(later) {
		if err := deleteSnapshot(ctx, at, pool, volume, snapshot); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) restoresOnlyLatest(ctx context.Context, pool string) (bool, error) {
	p, err := s.Incus.GetStoragePool(ctx, pool)
	return err == nil && fleet.Pool{Driver: p.Driver}.RestoresOnlyLatest(), err
}

// CheckExisting warns about each volume configured with `existing` whose rollback a later snapshot would block.
func (s *Set) CheckExisting() []inventory.Problem {
	var all []inventory.Problem
	for _, v := range s.Own() {
		if pool := fleet.Find(s.store.Pools, v.Pool); v.Want.Existing != "" && pool.RestoresOnlyLatest() {
			all = append(all, inventory.Problem{Notice: "Later snapshots block a rollback", Err: fmt.Errorf("pool %q (%s) restores only the latest snapshot, "+
				"and the provider never replaces the existing volume %q. If a schedule or another tool takes a snapshot during a failed update, "+
				"the App stays down until you delete that snapshot. Pause such tools during the apply", pool.Name, pool.Driver, v.Name)})
		}
	}
	return all
}

// backUp copies a volume and its snapshots to a new volume outside the App.
func backUp(ctx context.Context, at Incus, pool string, have *incus.StorageVolume, name string) error {
	spare := spareOf(have.Name, have.Config)
	op, err := at.CopyStoragePoolVolume(ctx, pool, incus.StorageVolumeSource{Pool: pool, Name: have.Name},
		incus.StorageVolume{Name: name, Description: spare.Description, Config: spare.Config})
	if err != nil {
		return err
	}
	return op.Wait(ctx)
}

// spareOf returns the settings of a volume outside the App that keeps the snapshots of another volume.
func spareOf(volume string, config map[string]string) incus.StorageVolumePut {
	config = maps.Clone(config)
	maps.DeleteFunc(config, func(key, _ string) bool { return app.OurKey(key) || key == "snapshots.schedule" })
	if config["size"] != "" && config[refQuotaKey] == "true" && config["block.filesystem"] == "" {
		config["size"] = unlimited // the volume may be full
	}
	config[spareKey] = volume // if config were empty, a copy would get the source's, including the App's tags
	return incus.StorageVolumePut{Description: "volume " + volume + " before a rollback", Config: config}
}
