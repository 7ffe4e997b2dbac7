package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file has what package restore does with single volumes. They may belong to any App.

// spareKey is the key of a spare volume that names the volume whose snapshots it keeps.
const spareKey = "user.copy-of"

// InPool returns some custom volumes of a pool, without logs.
func (s *Store) InPool(ctx context.Context, pool string, names incus.Names) ([]Stored, error) {
	all, err := s.allInPool(ctx, pool, names)
	if err != nil {
		return nil, err
	}
	return s.withoutShadows(ctx, slices.DeleteFunc(all, Stored.isLog))
}

func (s *Store) allInPool(ctx context.Context, pool string, names incus.Names) (all []Stored, err error) {
	volumes, err := s.Incus.GetStoragePoolVolumes(ctx, pool, names)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return nil, fmt.Errorf("could not list the volumes of pool %q: %w", pool, err)
	}
	for _, v := range volumes {
		all = append(all, Stored{v, placeOf(pool, v.Location)})
	}
	return all, nil
}

// Placed is a volume of a replica, with its node. Node is empty if all nodes share the pool.
type Placed struct {
	Volume
	Node string
	New  bool // this apply has created it
	Copy bool // it comes from another pool or node, where a rollback finds the original
}

// Stored returns the replica's volumes where its new instance has them.
func (s *Set) Stored() []Placed {
	var all []Placed
	for _, v := range s.All() {
		all = append(all, Placed{Volume: v, Node: s.place(v).Node, New: s.isNew(v), Copy: s.copyOf(v) != nil})
	}
	return all
}

// Owned returns the mounted volumes of an instance that its App may restore, by device: the replica's own, and those that belong to no App.
func (s *Store) Owned(ctx context.Context, i *inventory.Instance) (map[string]Stored, error) {
	all := map[string]Stored{}
	for device, mounted := range i.Mounts {
		have, _, err := s.at(i.LocationOf(device)).GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
		switch {
		case errors.Is(err, incus.ErrNotFound):
		case err != nil:
			return nil, fmt.Errorf("could not read volume %s of %s: %w", mounted.Volume, i.Name, err)
		case have.Config[app.KeyApp] == "", have.Config[app.KeyApp] == i.Tags.App && app.Current(have.Config)[app.KeyReplica] == i.Tags.Replica:
			all[device] = Stored{*have, i.LocationOf(device)}
		}
	}
	return all, nil
}

// SpareOf reports whether v keeps earlier snapshots of the named volume.
func (v Stored) SpareOf(name string) bool {
	return v.Config[spareKey] == name && v.Config[app.KeyApp] == ""
}

// Original returns the name of the volume of which v is a spare.
func (v Stored) Original() string { return v.Config[spareKey] }

// Source is a snapshot to which a volume returns.
type Source struct {
	Holder   string // the volume itself, or one of its spares
	Snapshot string
}

// Return restores a volume and keeps all later snapshots. If the pool can't do that in place, and if managed is set, it exchanges the
// volume for a clone of the snapshot. No running instance may use the volume.
func (s *Store) Return(ctx context.Context, place inventory.Location, volume string, from Source, managed bool) error {
	at := s.at(place)
	s.Log(ctx, "restore volume "+volume+" from snapshot "+from.Snapshot, nil)
	err := s.despiteSize(ctx, at, place.Pool, volume, func() error {
		later, err := s.blockers(ctx, place, volume, from.Snapshot)
		if err == nil && len(later) == 0 && from.Holder == volume {
			if err = at.RestoreStoragePoolVolumeSnapshot(ctx, place.Pool, volume, from.Snapshot); !errors.Is(err, incus.ErrLaterSnapshot) {
				return err
			}
		} else if err != nil {
			return err
		}
		switch can, err := s.exchangeable(ctx, place, volume, managed); {
		case err != nil:
			return err
		case !can:
			return blockedError(place.Pool, volume, later)
		}
		return s.exchange(ctx, place, volume, from)
	})
	if err != nil {
		return fmt.Errorf("could not restore volume %s from snapshot %s: %w", volume, from.Snapshot, err)
	}
	return nil
}

// CloneSnapshot creates a volume with the data of a snapshot, in the same pool.
func (s *Store) CloneSnapshot(ctx context.Context, place inventory.Location, from Source, clone incus.StorageVolume) error {
	all, err := s.at(place).GetStoragePoolVolumeSnapshots(ctx, place.Pool, from.Holder)
	if err != nil {
		return err
	}
	clone.Config = maps.Clone(clone.Config)
	maps.DeleteFunc(clone.Config, func(key, _ string) bool { return strings.HasPrefix(key, "volatile.") })
	for _, one := range all {
		for key, value := range one.Config {
			if one.Name == from.Snapshot && strings.HasPrefix(key, "volatile.idmap.") { // the owners of the files at that time
				clone.Config[key] = value
			}
		}
	}
	return s.copyInPool(ctx, place.Node, incus.StorageVolumeSource{Pool: place.Pool, Name: from.Holder + "/" + from.Snapshot, VolumeOnly: true}, clone)
}

// copyInPool copies a volume or a snapshot. In a cluster, Incus needs a node for that even if all nodes share the pool.
func (s *Store) copyInPool(ctx context.Context, node string, from incus.StorageVolumeSource, to incus.StorageVolume) error {
	server, err := s.Incus.GetServer(ctx)
	if err != nil {
		return err
	}
	if server.Environment.ServerClustered {
		node = cmp.Or(node, server.Environment.ServerName)
	} else {
		node = ""
	}
	op, err := s.at(inventory.Location{Node: node}).CopyStoragePoolVolume(ctx, from.Pool, from, to)
	if err != nil {
		return err
	}
	return op.Wait(ctx)
}

// CheckSpaceOf is Set.CheckSpace for some devices of an instance of another App.
func (s *Store) CheckSpaceOf(ctx context.Context, pools []fleet.Pool, i *inventory.Instance, devices []string) []inventory.Problem {
	other := &Store{Env: s.Env, App: i.Tags.App, Project: s.Project, Cluster: s.Cluster, Pools: pools}
	for _, device := range devices {
		other.Volumes = append(other.Volumes, renderer.Volume{Name: device, Existing: i.Mounts[device].Volume})
	}
	return other.Of(Replica{Current: i, Stays: true}).CheckSpace(ctx, func(string) bool { return false })
}
