package volume

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// This file has what package restore does with single volumes. They may belong to any App.

// spareKey is the key of a spare volume that names the volume whose snapshots it keeps.
const spareKey = "user.copy-of"

// StoredName returns the name under which a snapshot is stored.
func StoredName(snapshot string) string { return snapshotName(snapshot) }

// InPool returns all custom volumes of a pool.
func (s *Store) InPool(ctx context.Context, pool string) ([]Stored, error) {
	volumes, err := s.Incus.GetStoragePoolVolumes(ctx, pool, incus.StorageVolumesFilter{})
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not list the volumes of pool %q: %w", pool, err)
	}
	var all []Stored
	for _, v := range volumes {
		all = append(all, Stored{v, placeOf(pool, v.Location)})
	}
	return all, nil
}

// Placed is a volume of a replica, with its node. Node is empty if all nodes share the pool.
type Placed struct {
	Volume
	Node string
}

// Stored returns the replica's volumes where its new instance has them.
func (s *Set) Stored() []Placed {
	var all []Placed
	for _, v := range s.All() {
		all = append(all, Placed{v, s.place(v).Node})
	}
	return all
}

// SpareOf reports whether v keeps earlier snapshots of the named volume.
func (v Stored) SpareOf(name string) bool {
	return v.Config[spareKey] == name && v.Config[app.KeyApp] == ""
}

// TakeSnapshot takes a snapshot of a volume, unless the volume has a snapshot of that name.
func (s *Store) TakeSnapshot(ctx context.Context, at inventory.Place, volume, name string) error {
	if err := takeSnapshot(ctx, s.at(at), at.Pool, volume, name); err != nil && !errors.Is(err, incus.ErrAlreadyExists) {
		return fmt.Errorf("could not take a snapshot of volume %s: %w", volume, err)
	}
	return nil
}

// DeleteSnapshot deletes a snapshot. It succeeds if the snapshot is already gone.
func (s *Store) DeleteSnapshot(ctx context.Context, at inventory.Place, volume, name string) error {
	return deleteSnapshot(ctx, s.at(at), at.Pool, volume, name)
}

// Source is a snapshot to which a volume returns.
type Source struct {
	Holder   string // the volume itself, or one of its spares
	Snapshot string
}

// Return restores a volume and keeps all later snapshots. If the pool can't do that in place, and if managed is set, it exchanges the
// volume for a clone of the snapshot. No running instance may use the volume.
func (s *Store) Return(ctx context.Context, place inventory.Place, volume string, from Source, managed bool) error {
	at := s.at(place)
	s.Log(ctx, "restore volume "+volume+" from snapshot "+from.Snapshot, nil)
	err := s.despiteSize(ctx, at, place.Pool, volume, func() error {
		inPlace, err := s.restoresInPlace(ctx, place, volume, from)
		if inPlace {
			err = at.RestoreStoragePoolVolumeSnapshot(ctx, place.Pool, volume, from.Snapshot)
		}
		switch {
		case err != nil && !errors.Is(err, incus.ErrLaterSnapshot), err == nil && inPlace:
			return err
		case managed:
			return s.exchange(ctx, at, place.Pool, volume, from)
		}
		return errors.New("the pool restores only the latest snapshot, and the provider never replaces an existing volume. Delete its later snapshots")
	})
	if err != nil {
		return fmt.Errorf("could not restore volume %s from snapshot %s: %w", volume, from.Snapshot, err)
	}
	return nil
}

// restoresInPlace reports whether a restore is possible and deletes no snapshot, as it would with zfs.remove_snapshots.
func (s *Store) restoresInPlace(ctx context.Context, place inventory.Place, volume string, from Source) (bool, error) {
	if from.Holder != volume {
		return false, nil
	}
	all, err := snapshotNames(ctx, s.at(place), place.Pool, volume)
	if err != nil || slices.Index(all, from.Snapshot) == len(all)-1 {
		return err == nil, err
	}
	blocks, err := s.restoresOnlyLatest(ctx, place.Pool)
	return err == nil && !blocks, err
}

// CheckSpaceOf is Set.CheckSpace for some devices of an instance of another App.
func (s *Store) CheckSpaceOf(ctx context.Context, pools []fleet.Pool, i *inventory.Instance, devices []string) []inventory.Problem {
	other := &Store{Env: s.Env, App: i.Tags.App, Project: s.Project, Cluster: s.Cluster, Pools: pools}
	for _, device := range devices {
		other.Volumes = append(other.Volumes, renderer.Volume{Name: device, Existing: i.Mounts[device].Volume})
	}
	return other.Of(Replica{Current: i, Stays: true}).CheckSpace(ctx, func(string) bool { return false })
}
