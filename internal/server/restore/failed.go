package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Clients may write to a new version before it fails, and restoring the earlier data would lose those writes. This file saves the current data as
// another restore point before a rollback overwrites it.

// Failing is a new instance that is about to be rolled back, with its App and its volumes.
type Failing struct {
	Change   PlannedApp
	Instance *inventory.Instance
	Volumes  *volume.Set
}

// AfterFailure describes the restore point that saves the data of the failing instances. before is the restore point that the rollback will restore.
// Pass the result to Keep or RecordServed.
func (s *Store) AfterFailure(before Point, all ...Failing) Point {
	p := Point{
		Name: timestampedName(before.Owner, volume.FailedWord, s.Volumes.Clock.Now()), Owner: before.Owner, Reason: Failed, IsJoint: before.IsJoint,
		Apps: slices.Clone(before.Apps), Volumes: slices.Clone(before.Volumes),
	}
	for n := range p.Apps {
		p.Apps[n].Next = nil // Next is the image that an App got after the earlier restore point, which doesn't apply to this one
	}

	for _, failing := range all {
		a := failing.Change.Want.App
		p.Apps = append(slices.DeleteFunc(p.Apps, func(other App) bool { return other.Name == a.Name }), appRecordOf(failing.Instance, a.Image))
		for _, v := range failing.Volumes.Stored() {
			if !v.Want.Shared {
				p.Include(a, v)
			}
		}
	}
	return p
}

// ErrNotKept means that a rollback has not restored anything, because it could not first save the current data as a restore point.
var ErrNotKept = errors.New("no restore point of the present data")

// notKeptError matches both ErrNotKept and its cause, but has only the message of the cause.
type notKeptError struct{ error }

func (e notKeptError) Unwrap() []error { return []error{ErrNotKept, e.error} }

// Keep takes restore point p of data that a rollback is about to overwrite. It moves a new snapshot to a spare, a separate volume that no App uses,
// if the snapshot would block the rollback (ZFS restores only the latest snapshot), or if the rollback is going to delete the snapshot's volume. All
// errors match ErrNotKept.
func (s *Store) Keep(ctx context.Context, p Point) error {
	if err := s.takeAndMoveAside(ctx, p); err != nil {
		return notKeptError{err}
	}
	return nil
}

func (s *Store) takeAndMoveAside(ctx context.Context, p Point) error {
	if err := s.Take(ctx, p); err != nil {
		return err
	}

	for _, v := range p.Volumes {
		isManaged := !v.IsUnmanaged
		blocksRollback, err := s.Volumes.SnapshotBlocks(ctx, v.location(), v.Name, isManaged)
		if err == nil && (blocksRollback || v.isMovedCopy) { // isMovedCopy: the update has copied v from another pool or node, and a rollback deletes the copy
			var spare string
			if spare, err = s.Volumes.MoveSnapshot(ctx, v.location(), v.Name, p.Name); err == nil {
				s.Volumes.Warn(DataKeptTitle, "what the new version has written to volume %s is in snapshot %s of volume %s in pool %s. "+
					"Delete that volume when you no longer need it.", v.Name, p.Name, spare, v.Pool)
			}
		}
		if err != nil {
			return fmt.Errorf("could not move snapshot %s of volume %s to a new volume: %w", p.Name, v.Name, err)
		}
	}
	return nil
}

// RecordServed records in the named App's journal that clients could write to the new version, so that the rollback first saves the current data as
// p. The journal is the stored record from which even a later apply can roll back an unfinished update. Without a journal, RecordServed does nothing.
func (s *Store) RecordServed(ctx context.Context, name string, p Point) error {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return err
	}
	j, err := parseJournal(a.Journal)
	if err != nil {
		return err
	}
	j.FailedPoint, j.FailedPointName = &p, p.Name
	return s.writeJournal(ctx, a.Journal.Name, a.Journal.Description, j)
}

// saveFailedData takes the restore point that RecordServed has requested. If an earlier apply has made that request, saveFailedData also tells
// the user about the restore point. That case is recognized by KeepAll, which only a later apply or destroy passes.
func (s *Store) saveFailedData(ctx context.Context, p Point, keep Keeping) error {
	err := s.Keep(ctx, p)
	if isLaterApply := keep == KeepAll; err == nil && isLaterApply {
		s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted in its rollback. %s", KeptText(p.Name))
	}
	return err
}

// KeptText returns the message that tells the user which restore point contains the writes to a failed version.
func KeptText(name string) string {
	return fmt.Sprintf("The last data of the new version is kept as restore point %s.", name)
}
