package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Take takes a restore point, whose name must be free; see Delete. All instances that use its volumes must be stopped. It writes the record
// last, so that a record implies that all snapshots were taken.
func (s *Store) Take(ctx context.Context, p Point) error {
	if err := p.eachVolume(func(v Volume) error { return s.Volumes.TakeSnapshot(ctx, v.place(), v.Name, p.Name) }); err != nil {
		return err
	}
	return s.describe(ctx, p)
}

func (s *Store) describe(ctx context.Context, p Point) error {
	p.Time = s.Volumes.Clock.Now().UTC()
	return p.eachVolume(func(v Volume) error {
		if err := s.Incus.UseTarget(v.Node).DescribeStoragePoolVolumeSnapshot(ctx, v.Pool, v.Name, p.Name, p.record()); err != nil {
			return fmt.Errorf("could not describe snapshot %s of volume %s: %w", p.Name, v.Name, err)
		}
		return nil
	})
}

// volumesAtOnce limits the snapshots that are taken at the same time.
const volumesAtOnce = 4

// eachVolume waits for all calls, also after an error: a rollback must not overlap with them.
func (p Point) eachVolume(do func(Volume) error) error {
	var calls errgroup.Group
	calls.SetLimit(volumesAtOnce)
	for _, v := range p.Volumes {
		calls.Go(func() error { return do(v) })
	}
	return calls.Wait()
}

// Record makes a restore point of the snapshots that were just taken of one replica.
func (s *Store) Record(ctx context.Context, c Change, old *inventory.Instance, volumes *volume.Set, next Next) error {
	p := Point{Name: nameOf(old.Tags.App, old.Tags.Generation, old.Tags.Version), Owner: old.Tags.App, Reason: SameImage, Run: s.Volumes.Run}
	p.Apps = []App{c.appOf(old)}
	if next.Fingerprint != old.Tags.Image {
		p.Leaves(old.Tags.App, next)
	}
	untouched := volumes.Untouched(old)
	for _, v := range c.Want.App.Volumes {
		if _, has := old.Mounts[v.Name]; has && !slices.Contains(untouched, v.Name) {
			p.Volumes = append(p.Volumes, configured(mounted(old, v.Name), c.Want.App, v))
		}
	}
	err := s.describe(ctx, p)
	if errors.Is(err, incus.ErrNotFound) {
		return nil // earlier releases took snapshots with longer names, and a resumed update keeps them
	}
	return err
}

// Delete deletes all snapshots that have the name of a restore point.
func (s *Store) Delete(ctx context.Context, p Point) error {
	found, err := s.find(ctx, p)
	if err != nil {
		return err
	}
	return s.delete(ctx, found, found.snapshots)
}

// find returns the restore point with the snapshots that exist now. They may be none.
func (s *Store) find(ctx context.Context, p Point) (Point, error) {
	all, err := s.read(ctx, p.Owner, p.Volumes)
	for _, one := range all {
		if one.Name == p.Name {
			return one, nil
		}
	}
	return Point{Name: p.Name, Owner: p.Owner}, err
}

func (s *Store) delete(ctx context.Context, p Point, snapshots []snapshot) error {
	for _, one := range snapshots {
		if one.holder != one.Name && !p.recorded() {
			continue // earlier releases have promised to leave their spare volumes alone
		}
		if err := s.Volumes.DeleteSnapshot(ctx, one.place(), one.holder, one.name); err != nil {
			return err
		}
	}
	return nil
}

// ErrMissing means that a restore point lacks a snapshot. No volume was restored.
var ErrMissing = errors.New("a snapshot is missing")

// Restore returns volumes to a restore point. All instances that use them must be stopped.
func (s *Store) Restore(ctx context.Context, p Point, volumes []Volume) error {
	found, err := s.find(ctx, Point{Name: p.Name, Owner: p.Owner, Volumes: volumes})
	if err != nil {
		return err
	}
	if missing := found.lacks(volumes); len(missing) > 0 {
		return fmt.Errorf("%w: restore point %s lacks volume %s", ErrMissing, p.Name, inventory.Joined(missing))
	}
	for _, v := range volumes {
		from, _ := found.source(v)
		if err := s.Volumes.Return(ctx, v.place(), v.Name, from, !v.Existing); err != nil {
			return err
		}
	}
	return nil
}
