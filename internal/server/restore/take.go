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

// This file contains the basic operations on the snapshots of a restore point: take, delete, restore, clone and rename.

// Users names the instances that use the volumes of a restore point.
type Users struct {
	Stopped []string // must stay stopped while the snapshots are taken
	Running []string // are only frozen: the snapshots then look like the data after a power cut, from which their software can recover
}

// Take takes a restore point, and makes sure that the instances named in stopped don't run in the meantime. Snapshots that already exist under the
// restore point's name are reused; call Delete first to avoid that. Take writes the record last, so a record implies that all snapshots were taken.
func (s *Store) Take(ctx context.Context, p Point, stopped ...string) error {
	return s.TakeBeside(ctx, p, Users{Stopped: stopped}, EarlySnapshots{})
}

// TakeBeside is like Take, but also accepts running instances, which it freezes while it takes the snapshots. It reuses the snapshots from TakeEarly,
// unless an instance has run since.
func (s *Store) TakeBeside(ctx context.Context, p Point, users Users, early EarlySnapshots) error {
	discard := func() error {
		return p.forEachVolume(func(v Volume) error { return s.Volumes.DeleteSnapshot(ctx, v.location(), v.Name, p.Name) })
	}
	take := func(starts instance.StartTimes) error {
		if !early.isStillValid(p, starts) {
			if early.mayHaveSnapshots { // they are outdated or incomplete, and would be reused unless they are deleted
				if err := discard(); err != nil {
					return err
				}
			}
			if err := s.snapshotFrozen(ctx, p, users.Running); err != nil {
				return err
			}
		}
		p.Time = s.Volumes.Clock.Now().UTC()
		return s.writeRecord(ctx, p, p.encodeRecord())
	}
	// If a stopped instance runs during take, WhileStopped calls discard and tries again.
	return s.Instances.WhileStopped(ctx, users.Stopped, take, discard)
}

// EarlySnapshots describes the snapshots that TakeEarly has taken. The zero value means that there are none.
type EarlySnapshots struct {
	mayHaveSnapshots bool                // some snapshots may exist
	volumes          []Volume            // the volumes that have a snapshot; nil unless all snapshots were taken
	starts           instance.StartTimes // the last start times of the stopped instances, read before the snapshots
}

// TakeEarly takes the snapshots of a restore point ahead of TakeBeside, while Incus is still stopping instances whose processes have already ended.
// It returns no error, because TakeBeside takes the snapshots again if they have failed.
func (s *Store) TakeEarly(ctx context.Context, p Point, users Users) EarlySnapshots {
	starts, ended := s.Instances.HaveEnded(ctx, users.Stopped)
	if !ended {
		return EarlySnapshots{}
	}
	if err := s.snapshotFrozen(ctx, p, users.Running); err != nil {
		return EarlySnapshots{mayHaveSnapshots: true}
	}
	return EarlySnapshots{mayHaveSnapshots: true, volumes: slices.Clone(p.Volumes), starts: starts}
}

// isStillValid reports whether the early snapshots can be used for p: they cover the same volumes, and no instance has started since.
func (e EarlySnapshots) isStillValid(p Point, now instance.StartTimes) bool {
	return e.volumes != nil && slices.EqualFunc(e.volumes, p.Volumes, Volume.sameAs) && e.starts.Equal(now)
}

// snapshotFrozen takes the snapshots of p while the instances named in running are frozen.
func (s *Store) snapshotFrozen(ctx context.Context, p Point, running []string) error {
	if len(running) == 0 {
		return s.takeSnapshots(ctx, p)
	}

	_, err := s.Instances.WhileFrozen(ctx, running, retry.CleanupTimeout, func(ctx context.Context) error {
		if err := s.takeSnapshots(ctx, p); err != nil {
			return err
		}
		return s.Instances.CheckFrozen(ctx, running) // an instance that had just crashed was not frozen, and Incus may have restarted it since
	})
	return err
}

// TakeOfSpares is like Take for data that comes from elsewhere, such as a backup, and was written to spares. spare maps the name of a volume to the
// name of its spare. The snapshots are taken on the spares, but the record names the original volumes.
func (s *Store) TakeOfSpares(ctx context.Context, p Point, spare func(name string) string) error {
	record := p.encodeRecord()
	p.Volumes = slices.Clone(p.Volumes)
	for n, v := range p.Volumes {
		p.Volumes[n].Name = spare(v.Name)
	}
	if err := s.takeSnapshots(ctx, p); err != nil {
		return err
	}
	return s.writeRecord(ctx, p, record)
}

func (s *Store) takeSnapshots(ctx context.Context, p Point) error {
	return p.forEachVolume(func(v Volume) error { return s.Volumes.TakeSnapshot(ctx, v.location(), v.Name, p.Name) })
}

// writeRecord stores record in the description of each snapshot of p.
func (s *Store) writeRecord(ctx context.Context, p Point, record string) error {
	return p.forEachVolume(func(v Volume) error {
		if err := s.Incus.UseTarget(v.Node).DescribeStoragePoolVolumeSnapshot(ctx, v.Pool, v.Name, p.Name, record); err != nil {
			return fmt.Errorf("could not describe snapshot %s of volume %s: %w", p.Name, v.Name, err)
		}
		return nil
	})
}

// maxConcurrentVolumes limits the number of volumes that forEachVolume works on at the same time.
const maxConcurrentVolumes = 4

// forEachVolume calls do concurrently for the volumes of p. It waits for all calls even after an error, because a rollback must not overlap with them.
func (p Point) forEachVolume(do func(Volume) error) error {
	var calls errgroup.Group
	calls.SetLimit(maxConcurrentVolumes)
	for _, v := range p.Volumes {
		calls.Go(func() error { return do(v) })
	}
	return calls.Wait()
}

// Delete deletes all snapshots that have the name of p.
func (s *Store) Delete(ctx context.Context, p Point) error {
	found, err := s.withSnapshots(ctx, p)
	if err != nil {
		return err
	}
	return s.deleteSnapshots(ctx, found, found.snapshots)
}

// withSnapshots returns p with the snapshots that currently exist on the server, which may be none.
func (s *Store) withSnapshots(ctx context.Context, p Point) (Point, error) {
	if p.snapshotsAreKnown {
		return p, nil
	}
	all, err := s.readPoints(ctx, p.Owner, p.Volumes)
	for _, one := range all {
		if one.Name == p.Name {
			return one, nil
		}
	}
	return Point{Name: p.Name, Owner: p.Owner}, err
}

// deleteSnapshots deletes the given snapshots of p.
func (s *Store) deleteSnapshots(ctx context.Context, p Point, snapshots []snapshot) error {
	for _, snap := range snapshots {
		if snap.isOnSpare() && !p.hasRecord() {
			// A restore point without a record is from an earlier release, which promised the user that the provider would never touch its spares.
			continue
		}
		if err := s.Volumes.DeleteSnapshot(ctx, snap.location(), snap.storedOn, snap.snapshotName); err != nil {
			return err
		}
	}
	return nil
}

// ErrMissing means that a restore point lacks a snapshot. No volume was restored.
var ErrMissing = errors.New("a snapshot is missing")

// Restore restores the given volumes from a restore point. All instances that use them must be stopped.
func (s *Store) Restore(ctx context.Context, p Point, volumes []Volume) error {
	return s.forEachSnapshot(ctx, p, volumes, func(v Volume, from volume.Source) error {
		isManaged := !v.IsUnmanaged
		return s.Volumes.Return(ctx, v.location(), v.Name, from, isManaged)
	})
}

// Clone creates a new volume from each snapshot of a restore point. clone returns the name and the settings of the new volume.
func (s *Store) Clone(ctx context.Context, p Point, clone func(Volume) incus.StorageVolume) error {
	return s.forEachSnapshot(ctx, p, p.Volumes, func(v Volume, from volume.Source) error {
		return s.Volumes.CloneSnapshot(ctx, v.location(), from, clone(v))
	})
}

// forEachSnapshot calls do with each volume and its snapshot in p. If any snapshot is missing, it returns ErrMissing without calling do.
func (s *Store) forEachSnapshot(ctx context.Context, p Point, volumes []Volume, do func(Volume, volume.Source) error) error {
	p.Volumes = volumes
	found, err := s.withSnapshots(ctx, p)
	if err != nil {
		return err
	}
	if missing := found.missingVolumes(volumes); len(missing) > 0 {
		return fmt.Errorf("%w: restore point %s lacks volume %s", ErrMissing, p.Name, inventory.Joined(missing))
	}
	for _, v := range volumes {
		from, _ := found.snapshotFor(v)
		if err := do(v, from); err != nil {
			return err
		}
	}
	return nil
}

// renameSnapshots gives all snapshots of a restore point a new name. found must have its snapshots filled in, for example by withSnapshots.
func (s *Store) renameSnapshots(ctx context.Context, found Point, name string) error {
	for _, snap := range found.snapshots {
		op, err := s.Incus.UseTarget(snap.Node).RenameStoragePoolVolumeSnapshot(ctx, snap.Pool, snap.storedOn, snap.snapshotName, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if err != nil {
			return fmt.Errorf("could not rename snapshot %s of volume %s: %w", snap.snapshotName, snap.storedOn, err)
		}
	}
	return nil
}
