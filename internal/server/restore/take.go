package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Users are the instances that have the volumes of a restore point.
type Users struct {
	Stopped []string
	Running []string // their programs survive a power cut
}

// Take takes a restore point, and keeps those of its snapshots that exist; see Delete. It makes sure that the named instances are stopped
// meanwhile. It writes the record last, so that a record implies that all snapshots were taken.
func (s *Store) Take(ctx context.Context, p Point, stopped ...string) error {
	return s.TakeBeside(ctx, p, Users{Stopped: stopped}, Early{})
}

// TakeBeside is Take with instances that are only frozen for the snapshots. It uses those of TakeEarly, unless an instance has run since.
func (s *Store) TakeBeside(ctx context.Context, p Point, users Users, early Early) error {
	discard := func() error {
		return p.eachVolume(func(v Volume) error { return s.Volumes.DeleteSnapshot(ctx, v.place(), v.Name, p.Name) })
	}
	take := func(starts instance.Starts) error {
		if !early.fits(p, starts) {
			if early.begun {
				if err := discard(); err != nil {
					return err
				}
			}
			if err := s.snapshotFrozen(ctx, p, users.Running); err != nil {
				return err
			}
		}
		p.Time = s.Volumes.Clock.Now().UTC()
		return s.describe(ctx, p, p.record())
	}
	return s.Instances.WhileStopped(ctx, users.Stopped, take, discard)
}

// Early is the outcome of TakeEarly.
type Early struct {
	begun   bool            // some snapshots may exist
	volumes []Volume        // nil unless all exist
	starts  instance.Starts // before them
}

// TakeEarly takes the snapshots of a restore point while Incus is still stopping instances whose programs have ended. After an error,
// TakeBeside takes them again.
func (s *Store) TakeEarly(ctx context.Context, p Point, users Users) Early {
	starts, ended := s.Instances.HaveEnded(ctx, users.Stopped)
	if !ended {
		return Early{}
	}
	if err := s.snapshotFrozen(ctx, p, users.Running); err != nil {
		return Early{begun: true}
	}
	return Early{begun: true, volumes: slices.Clone(p.Volumes), starts: starts}
}

// fits reports whether the snapshots have what the volumes of the stopped instances have now.
func (e Early) fits(p Point, now instance.Starts) bool {
	return e.volumes != nil && slices.EqualFunc(e.volumes, p.Volumes, Volume.is) && e.starts.Equal(now)
}

// snapshotFrozen takes the snapshots while some instances are frozen.
func (s *Store) snapshotFrozen(ctx context.Context, p Point, running []string) error {
	if len(running) == 0 {
		return s.snapshot(ctx, p)
	}

	_, err := s.Instances.WhileFrozen(ctx, running, retry.CleanupTimeout, func(ctx context.Context) error {
		if err := s.snapshot(ctx, p); err != nil {
			return err
		}
		return s.Instances.CheckFrozen(ctx, running)
	})
	return err
}

// TakeOfSpares is Take for data that comes from elsewhere. spare returns the name of the volume that has it; see volume.SpareFor.
func (s *Store) TakeOfSpares(ctx context.Context, p Point, spare func(name string) string) error {
	record := p.record()
	p.Volumes = slices.Clone(p.Volumes)
	for n, v := range p.Volumes {
		p.Volumes[n].Name = spare(v.Name)
	}
	if err := s.snapshot(ctx, p); err != nil {
		return err
	}
	return s.describe(ctx, p, record)
}

func (s *Store) snapshot(ctx context.Context, p Point) error {
	return p.eachVolume(func(v Volume) error { return s.Volumes.TakeSnapshot(ctx, v.place(), v.Name, p.Name) })
}

func (s *Store) describe(ctx context.Context, p Point, record string) error {
	return p.eachVolume(func(v Volume) error {
		if err := s.Incus.UseTarget(v.Node).DescribeStoragePoolVolumeSnapshot(ctx, v.Pool, v.Name, p.Name, record); err != nil {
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
	if p.located {
		return p, nil
	}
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
	return s.eachSource(ctx, p, volumes, func(v Volume, from volume.Source) error {
		return s.Volumes.Return(ctx, v.place(), v.Name, from, !v.Existing)
	})
}

// Clone creates a volume with the data that each volume had at a restore point. clone returns its name and its settings.
func (s *Store) Clone(ctx context.Context, p Point, clone func(Volume) incus.StorageVolume) error {
	return s.eachSource(ctx, p, p.Volumes, func(v Volume, from volume.Source) error {
		return s.Volumes.CloneSnapshot(ctx, v.place(), from, clone(v))
	})
}

// eachSource calls do with the snapshot of each volume, or for none if one is missing.
func (s *Store) eachSource(ctx context.Context, p Point, volumes []Volume, do func(Volume, volume.Source) error) error {
	p.Volumes = volumes
	found, err := s.find(ctx, p)
	if err != nil {
		return err
	}
	if missing := found.lacks(volumes); len(missing) > 0 {
		return fmt.Errorf("%w: restore point %s lacks volume %s", ErrMissing, p.Name, inventory.Joined(missing))
	}
	for _, v := range volumes {
		from, _ := found.source(v)
		if err := do(v, from); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) rename(ctx context.Context, found Point, name string) error {
	for _, one := range found.snapshots {
		op, err := s.Incus.UseTarget(one.Node).RenameStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, one.name, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if err != nil {
			return fmt.Errorf("could not rename snapshot %s of volume %s: %w", one.name, one.holder, err)
		}
	}
	return nil
}
