package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Clients may write to a new version before it fails. The rollback then first keeps the present data as a restore point.

// Failing is a new instance that is about to be rolled back.
type Failing struct {
	Change   PlannedApp
	Instance *inventory.Instance
	Volumes  *volume.Set
}

// AfterFailure returns the restore point for what new instances have written. before is the restore point to which they return.
func (s *Store) AfterFailure(before Point, all ...Failing) Point {
	p := Point{
		Name: asideName(before.Owner, volume.FailedWord, s.Volumes.Clock.Now()), Owner: before.Owner, Reason: Failed, Joint: before.Joint,
		Apps: slices.Clone(before.Apps), Volumes: slices.Clone(before.Volumes),
	}
	for n := range p.Apps {
		p.Apps[n].Next = nil
	}
	for _, one := range all {
		a := one.Change.Want.App
		p.Apps = append(slices.DeleteFunc(p.Apps, func(other App) bool { return other.Name == a.Name }), appOf(one.Instance, a.Image))
		for _, v := range one.Volumes.Stored() {
			if !v.Want.Shared {
				p.Include(a, v)
			}
		}
	}
	return p
}

// ErrNotKept means that a rollback has not begun to restore, because it could not take a restore point of the present data.
var ErrNotKept = errors.New("no restore point of the present data")

// notKeptError is an ErrNotKept with the text of its cause.
type notKeptError struct{ error }

func (e notKeptError) Unwrap() []error { return []error{ErrNotKept, e.error} }

// Keep takes a restore point of data that is about to return to an earlier one. A snapshot that would block that, or that the rollback would
// delete with its volume, moves to a spare volume.
func (s *Store) Keep(ctx context.Context, p Point) error {
	if err := s.keep(ctx, p); err != nil {
		return notKeptError{err}
	}
	return nil
}

func (s *Store) keep(ctx context.Context, p Point) error {
	if err := s.Take(ctx, p); err != nil {
		return err
	}
	for _, v := range p.Volumes {
		blocks, err := s.Volumes.Blocks(ctx, v.place(), v.Name, !v.Existing)
		if err == nil && (blocks || v.moved) {
			var spare string
			if spare, err = s.Volumes.MoveSnapshot(ctx, v.place(), v.Name, p.Name); err == nil {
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

// RecordServed makes the rollback of the journal that concerns an App keep the present data as p.
func (s *Store) RecordServed(ctx context.Context, name string, p Point) error {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return err
	}
	j, err := parseJournal(a.Journal)
	if err != nil {
		return err
	}
	j.Served, j.ServedName = &p, p.Name
	return s.write(ctx, a.Journal.Name, a.Journal.Description, j)
}

// keepServed takes the restore point that RecordServed has asked for.
func (s *Store) keepServed(ctx context.Context, p Point, keep Keeping) error {
	err := s.Keep(ctx, p)
	if err == nil && keep == KeepAll {
		s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted in its rollback. %s", KeptText(p.Name))
	}
	return err
}

// KeptText tells the user where the writes to a failed version are.
func KeptText(name string) string {
	return fmt.Sprintf("Clients may have written to the new version. Its last data is kept as restore point %s.", name)
}
