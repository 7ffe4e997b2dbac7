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

// This file contains the operations on single volumes from which package restore builds restore points. The volumes may belong to any App.
//
// A snapshot is stored either on the volume itself or on a spare: a separate volume that is kept only for its snapshots, such as the original that is
// left over after a restore by copy (see exchange.go).

// spareKey is the configuration key that marks a spare. Its value is the name of the volume whose snapshots the spare keeps.
const spareKey = "user.copy-of"

// InPool returns the custom volumes of a pool whose names are selected by names. It leaves out log volumes, and the duplicates that exist while a
// stack moves between nodes.
func (s *Store) InPool(ctx context.Context, pool string, names incus.Names) ([]Stored, error) {
	all, err := s.allInPool(ctx, pool, names)
	if err != nil {
		return nil, err
	}
	return s.withoutShadows(ctx, slices.DeleteFunc(all, Stored.isLog))
}

// allInPool is like InPool, but leaves nothing out. A pool that doesn't exist has no volumes.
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
	Node   string
	IsNew  bool // this apply has created the volume
	IsCopy bool // the volume is copied from another pool or node, where the original stays for a rollback
}

// Stored returns the replica's volumes at the locations where its new instance uses them.
func (s *Set) Stored() []Placed {
	var all []Placed
	for _, v := range s.All() {
		all = append(all, Placed{Volume: v, Node: s.place(v).Node, IsNew: s.isNew(v), IsCopy: s.copyOf(v) != nil})
	}
	return all
}

// RestorableOf returns the mounted volumes of an instance that its App may restore, keyed by device name. These are the replica's own volumes, and volumes
// that belong to no App.
func (s *Store) RestorableOf(ctx context.Context, i *inventory.Instance) (map[string]Stored, error) {
	all := map[string]Stored{}
	for device, mounted := range i.Mounts {
		have, _, err := s.at(i.LocationOf(device)).GetStoragePoolVolume(ctx, mounted.Pool, mounted.Volume)
		switch {
		case errors.Is(err, incus.ErrNotFound):
		case err != nil:
			return nil, fmt.Errorf("could not read volume %s of %s: %w", mounted.Volume, i.Name, err)
		// The volume belongs to no App, or to this replica.
		case have.Config[app.KeyApp] == "", have.Config[app.KeyApp] == i.Tags.App && app.InCurrentFormat(have.Config)[app.KeyReplica] == i.Tags.Replica:
			all[device] = Stored{*have, i.LocationOf(device)}
		}
	}
	return all, nil
}

// IsSpareOf reports whether v is a spare of the named volume.
func (v Stored) IsSpareOf(name string) bool {
	return v.Config[spareKey] == name && v.Config[app.KeyApp] == ""
}

// Original returns the name of the volume of which v is a spare, or "" if v is not a spare.
func (v Stored) Original() string { return v.Config[spareKey] }

// Source identifies the snapshot from which a volume is restored.
type Source struct {
	StoredOn string // name of the volume that has the snapshot: the restored volume itself, or one of its spares
	Snapshot string
}

// Return restores a volume from a snapshot without losing any later snapshots. If the pool can't do that in place, Return replaces the volume with a
// clone of the snapshot, which is allowed only if the provider manages the volume. No running instance may use the volume.
func (s *Store) Return(ctx context.Context, place inventory.Location, volume string, from Source, isManaged bool) error {
	client := s.at(place)
	s.Log(ctx, "restore volume "+volume+" from snapshot "+from.Snapshot, nil)
	// ZFS can't restore a volume that has reached its size limit, so that limit may have to be lifted for the restore.
	err := s.restoreDespiteLimit(ctx, client, place.Pool, volume, func() error {
		laterSnapshots, err := s.blockingSnapshots(ctx, place, volume, from.Snapshot)
		if err == nil && len(laterSnapshots) == 0 && from.StoredOn == volume {
			if err = client.RestoreStoragePoolVolumeSnapshot(ctx, place.Pool, volume, from.Snapshot); !errors.Is(err, incus.ErrLaterSnapshot) {
				return err
			}
		} else if err != nil {
			return err
		}

		// The snapshot is on a spare, or a later snapshot prevents a restore in place. So exchange the volume for a clone of the snapshot.
		switch canExchange, err := s.canExchange(ctx, place, volume, isManaged); {
		case err != nil:
			return err
		case !canExchange:
			return blockedError(place.Pool, volume, laterSnapshots)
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
	all, err := s.at(place).GetStoragePoolVolumeSnapshots(ctx, place.Pool, from.StoredOn)
	if err != nil {
		return err
	}

	// Drop Incus's internal (volatile.*) keys, and then add the user ID mapping that the files had at the time of the snapshot.
	clone.Config = maps.Clone(clone.Config)
	maps.DeleteFunc(clone.Config, func(key, _ string) bool { return strings.HasPrefix(key, "volatile.") })
	for _, snapshot := range all {
		for key, value := range snapshot.Config {
			if snapshot.Name == from.Snapshot && strings.HasPrefix(key, "volatile.idmap.") {
				clone.Config[key] = value
			}
		}
	}
	return s.copyInPool(ctx, place.Node, incus.StorageVolumeSource{Pool: place.Pool, Name: from.StoredOn + "/" + from.Snapshot, VolumeOnly: true}, clone)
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

// CheckSpaceOf returns the warnings and errors about the downtime and the disk space that snapshots need, for the volumes that an instance of another
// App mounts as the given devices.
func (s *Store) CheckSpaceOf(ctx context.Context, pools []fleet.Pool, i *inventory.Instance, devices []string) []inventory.Problem {
	// CheckSpace works on the configured volumes of a Store, so build a Store in which the mounted volumes are configured as existing ones.
	other := &Store{Env: s.Env, App: i.Tags.App, Project: s.Project, Cluster: s.Cluster, Pools: pools}
	for _, device := range devices {
		other.Volumes = append(other.Volumes, renderer.Volume{Name: device, Existing: i.Mounts[device].Volume})
	}
	neverMoves := func(string) bool { return false }
	return other.Of(Replica{Current: i, KeepsInstance: true}).CheckSpace(ctx, neverMoves) // only snapshots need space, because no volume moves
}
