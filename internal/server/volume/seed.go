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

// The new cluster of a return starts on clones of some volumes, its seeds; see plan.Plan.Reforms. A seed belongs to no App, so that nothing mounts
// or deletes it. It keeps the tags that name its replica and its purpose, and has app.KeyPoint.

// SeedFor returns a Partial that becomes a seed in place of another one's volume. point is the name of its restore point, and tag the value of app.KeyPoint.
func SeedFor(p Partial, point, tag string) Partial {
	tags := map[string]string{app.KeyPoint: tag, app.KeyReplica: p.Config[app.KeyReplica], app.KeyVolume: p.Config[app.KeyVolume]}
	p.Config = inventory.Patched(Untagged(p.Config), tags)
	p.Final = withSuffix(p.Final, "-"+point)
	return p
}

// Seed makes Set.Provide clone these volumes instead of creating empty ones.
func (s *Store) Seed(seeds []Stored) {
	s.seeds = map[volumeKey]Stored{}
	for _, v := range seeds {
		if other, there := s.seeds[v.key()]; !there || v.newerThan(other) {
			s.seeds[v.key()] = v
		}
	}
}

// Restored reports whether Adopt has found a volume from a backup.
func (s *Store) Restored() bool { return s.restored }

// seedNode returns the node that has the seeds of the replica; empty if there is none.
func (s *Set) seedNode() (node string) {
	for _, v := range s.Own() {
		node = cmp.Or(node, s.store.seeds[volumeKey{s.Key, v.Want.Name}].Node)
	}
	return node
}

// cloneSeed creates a volume with the data of a seed. config has its tags.
func (s *Set) cloneSeed(ctx context.Context, seed Stored, v Volume, clone incus.StorageVolume) error {
	if at := s.place(v); at != seed.Location {
		return fmt.Errorf("%w: its earlier data is in %s, but the replica needs it in %s. Return with the pools and nodes of that time",
			inventory.ErrRefused, seed.Location, at)
	}

	config := Untagged(seed.Config)
	for key, value := range seed.Config {
		if strings.HasPrefix(key, "volatile.idmap.") { // the owners of the files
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
	if err := s.store.copyInPool(context.WithoutCancel(ctx), seed.Node, from, clone); err != nil { // the server would finish the copy anyway
		return err
	}
	return s.provide(ctx, v) // its size may have to grow
}

// Activate marks the volumes of a member as holding the live data.
func (s *Store) Activate(ctx context.Context, i *inventory.Instance) error {
	owned, err := s.Owned(ctx, i)
	for _, v := range owned {
		if err == nil && v.Config[app.KeyPhase] != "" {
			err = s.setPhase(ctx, s.at(v.Location), v.Pool, v.Name, app.Active)
		}
	}
	return err
}

// OfMembers returns the volumes in which the members of a cluster have data, also those of members that were deleted.
func (s *Store) OfMembers(ctx context.Context) ([]Stored, error) {
	all, err := s.List(ctx)
	return slices.DeleteFunc(all, func(v Stored) bool {
		unneeded := v.Config[app.KeyPhase] == string(app.Candidate) && len(v.UsedBy) == 0
		return v.Config[app.KeyReplica] == "" || v.Config[app.KeyReplacedAt] != "" || unneeded
	}), err
}

// MakeSeed takes a volume away from its App. point is the value of app.KeyPoint.
func (s *Store) MakeSeed(ctx context.Context, v Stored, point string) error {
	tags := map[string]string{app.KeyPoint: point}
	for _, key := range []string{app.KeyApp, app.KeyRetain, app.KeyRun, app.KeyRestoring, app.KeyHistory} {
		tags[key] = ""
	}
	return s.Tag(ctx, v, tags)
}

// RenameSeed frees the name of a volume that was set aside at some time. An App that is created again would need that name.
func (s *Store) RenameSeed(ctx context.Context, v Stored, since time.Time) error {
	suffix := "-kept-" + since.UTC().Format("20060102-150405")
	if strings.HasSuffix(v.Name, suffix) {
		return nil
	}
	return s.Rename(ctx, v, withSuffix(v.Name, suffix), nil)
}
