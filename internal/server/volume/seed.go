package volume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file provides the volumes for returning a clustered App, such as a replicated database, to a restore point. A new cluster is formed beside the
// old one, and its members start on clones of the restore point's volumes, which are called seeds.
//
// A seed belongs to no App, so that nothing mounts or deletes it. Of its tags (the provider's config keys), it keeps those that name its replica and its
// configured volume, and app.KeyPoint describes its restore point. "Cluster" in this file always means the App's cluster, not that of Incus.

// SeedFor changes p, a volume that is yet to be filled, so that it becomes a seed instead of a replica's regular volume. pointName is the name of the
// seed's restore point, and pointRecord is the value for app.KeyPoint.
func SeedFor(p Partial, pointName, pointRecord string) Partial {
	tags := map[string]string{app.KeyPoint: pointRecord, app.KeyReplica: p.Config[app.KeyReplica], app.KeyVolume: p.Config[app.KeyVolume]}
	p.Config = inventory.Patched(Untagged(p.Config), tags)
	p.FinalName = withSuffix(p.FinalName, "-"+pointName)
	return p
}

// Seed makes Set.Provide clone the given seeds instead of creating empty volumes. Of several seeds for the same volume, the newest is used.
func (s *Store) Seed(seeds []Stored) {
	s.seeds = map[volumeKey]Stored{}
	for _, v := range seeds {
		if other, there := s.seeds[v.key()]; !there || v.newerThan(other) {
			s.seeds[v.key()] = v
		}
	}
}

// Restored reports whether the new cluster starts on data from a backup. That data is not in seeds, but in existing volumes of the App, which Store.Adopt
// has found.
func (s *Store) Restored() bool { return s.restored }

// seedNode returns the node that stores the replica's seeds, or "" if there is none.
func (s *Set) seedNode() (node string) {
	for _, v := range s.Unshared() {
		node = cmp.Or(node, s.store.seeds[volumeKey{s.Key, v.Want.Name}].Node)
	}
	return node
}

// cloneSeed creates volume v as a clone of seed. The new volume gets its name and the provider's tags from clone, and its storage settings from the
// seed.
func (s *Set) cloneSeed(ctx context.Context, seed Stored, v Volume, clone incus.StorageVolume) error {
	if at := s.place(v); at != seed.Location {
		return fmt.Errorf("%w: its earlier data is in %s, but the replica needs it in %s. Return with the pools and nodes of that time",
			inventory.ErrRefused, seed.Location, at)
	}

	config := Untagged(seed.Config)
	for key, value := range seed.Config {
		if strings.HasPrefix(key, "volatile.idmap.") { // the user ID mapping of the files
			config[key] = value
		}
	}
	for key, value := range clone.Config {
		if strings.HasPrefix(key, app.TagPrefix) {
			config[key] = value
		}
	}
	clone.Config = config

	from := incus.StorageVolumeSource{Pool: seed.Pool, Name: seed.Name, VolumeOnly: true}
	if err := s.store.copyInPool(context.WithoutCancel(ctx), seed.Node, from, clone); err != nil { // the server can't cancel a copy
		return err
	}
	return s.provide(ctx, v) // grow the clone to the configured size, if necessary
}

// Activate marks the volumes of a cluster member as holding the live data.
func (s *Store) Activate(ctx context.Context, i *inventory.Instance) error {
	owned, err := s.RestorableOf(ctx, i)
	for _, v := range owned {
		if err == nil && v.Config[app.KeyPhase] != "" { // a volume without a phase needs no change
			err = s.setPhase(ctx, s.at(v.Location), v.Pool, v.Name, app.Active)
		}
	}
	return err
}

// OfMembers returns the volumes that contain data of the cluster's members, including members that were deleted. It leaves out shared volumes,
// volumes from before a major upgrade, and unattached volumes that are marked as unneeded.
func (s *Store) OfMembers(ctx context.Context) ([]Stored, error) {
	all, err := s.List(ctx)
	return slices.DeleteFunc(all, func(v Stored) bool {
		// A volume has the phase Candidate if its member was never promoted, or has left the cluster.
		unneeded := v.Config[app.KeyPhase] == string(app.Candidate) && len(v.UsedBy) == 0
		return v.Config[app.KeyReplica] == "" || v.Config[app.KeyReplacedAt] != "" || unneeded
	}), err
}

// MakeSeed turns a volume into a seed by removing the tags that tie it to its App. pointRecord is the value for app.KeyPoint.
func (s *Store) MakeSeed(ctx context.Context, v Stored, pointRecord string) error {
	tags := map[string]string{app.KeyPoint: pointRecord}
	for _, key := range []string{app.KeyApp, app.KeyRetain, app.KeyRun, app.KeyRestoring, app.KeyHistory} {
		tags[key] = ""
	}
	return s.Tag(ctx, v, tags)
}

// RenameSeed adds the time at which a volume became a seed to its name. This frees the original name, which the App needs if it is destroyed and
// created again.
func (s *Store) RenameSeed(ctx context.Context, v Stored, since time.Time) error {
	suffix := "-kept-" + since.UTC().Format("20060102-150405")
	if strings.HasSuffix(v.Name, suffix) {
		return nil
	}
	return s.Rename(ctx, v, withSuffix(v.Name, suffix), nil)
}
