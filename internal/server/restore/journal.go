package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// A journal says that the data of several Apps may have left a restore point. It is one tag on one instance, written after the restore point
// is complete and before any data changes. It is removed after the rollout is committed, or after all volumes are restored. The next apply or
// destroy of any of the Apps resolves a journal before it does anything else.

// Journal is the value of app.KeyJournal.
type Journal struct {
	Name     string            `json:"name"`     // of the restore point
	Point    Point             `json:"point"`    // to which a rollback returns
	Group    string            `json:"group"`    // the value of app.KeyPending on the new instances
	Images   map[string]string `json:"images"`   // the names of the new images, by App
	Replaces bool              `json:"replaces"` // the rollout has suspended old instances
	// LastStart is the latest start of any instance of the Apps when the journal was written, by the server's clock.
	LastStart time.Time `json:"last_start"`
	Restoring bool      `json:"restoring,omitempty"` // a rollback has begun to restore volumes
	// InUse is set if an instance with data has kept running, so that the data changes without a start.
	InUse bool `json:"in_use,omitempty"`
	// Disks names the instances whose root disks a rollback resets.
	Disks []string `json:"disks,omitempty"`
	// Served is the restore point that a rollback takes first, because clients could write; nil for none.
	Served     *Point `json:"served,omitempty"`
	ServedName string `json:"served_name,omitempty"`

	Apps []string `json:"-"` // in the order in which they start
}

// Open writes a journal on an instance that outlasts the rollout's way forward. It then takes the snapshots of the root disks.
func (s *Store) Open(ctx context.Context, instance string, j Journal) error {
	raw, _, err := s.Incus.UseTarget("").GetInstance(ctx, instance)
	if err != nil {
		return fmt.Errorf("could not read %s: %w", instance, err)
	}
	j.Name = j.Point.Name
	j.Point.Format = app.Format
	j.Point.Time = s.Volumes.Clock.Now().UTC()
	starts, err := s.lastStarts(ctx, j.Apps)
	if err != nil {
		return err
	}
	j.LastStart = starts.latest()
	if err := s.write(ctx, instance, raw.Description, j); err != nil {
		return err
	}

	_, err = s.onDisks(ctx, j, "take a snapshot", (*incus.Client).SnapshotInstanceDisk)
	return err
}

func (s *Store) write(ctx context.Context, instance, description string, j Journal) error {
	text, _ := json.Marshal(j) // can't fail for strings, numbers and the present time
	tags := map[string]string{app.KeyJournal: string(text), app.KeyJournalApps: strings.Join(j.Apps, ",")}
	if err := s.Instances.Tag(ctx, instance, description, tags); err != nil {
		return fmt.Errorf("could not update the provider's metadata on %s: %w", instance, err)
	}
	return nil
}

// Close removes the journal that concerns an App, if there is one.
func (s *Store) Close(ctx context.Context, name string) error {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return err
	}
	return s.close(ctx, a.Journal)
}

func (s *Store) close(ctx context.Context, on *incus.Instance) error {
	j, _ := parseJournal(on) // a damaged one names no disks
	if _, err := s.onDisks(ctx, j, "delete the snapshot", (*incus.Client).DeleteInstanceSnapshot); err != nil {
		return err
	}

	if err := s.Instances.Tag(ctx, on.Name, on.Description, map[string]string{app.KeyJournal: "", app.KeyJournalApps: ""}); err != nil {
		return fmt.Errorf("could not update the provider's metadata on %s: %w", on.Name, err)
	}
	return nil
}

// Outcome is the result of Resolve.
type Outcome struct {
	Point    Point                 // the restore point of the rollout
	Restored []string              // the Apps whose data was restored; all their instances are stopped
	Reset    []string              // the instances whose root disks were restored
	Stopped  []*inventory.Instance // the instances that ran until then and were not being replaced, in the order in which they start
}

// Keeping says when the data that Resolve discards becomes a restore point first.
type Keeping int

// The values of Keeping.
const (
	KeepNoted   Keeping = iota // if RecordServed has asked for it; for the apply that has written the journal
	KeepAll                    // also if any instance has run since the journal was written; for a later apply
	KeepNothing                // never, because the user has said so
)

// Resolve ends the rollout whose journal concerns an App. Unless it is committed, Resolve stops all its instances and restores their data.
// The caller must have the locks of all Apps.
func (s *Store) Resolve(ctx context.Context, name string, keep Keeping) (Outcome, error) {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return Outcome{}, err
	}
	on := a.Journal
	j, apps, err := s.readJournal(ctx, on)
	if err != nil {
		return Outcome{}, err
	}
	var instances []*inventory.Instance
	for _, one := range apps {
		instances = append(instances, one.Instances()...)
	}
	switch j.ending(instances) {
	case endCommitted:
		return Outcome{}, s.close(ctx, on)
	case endSetAside:
		if err := s.setAside(ctx, j); err != nil {
			return Outcome{}, err
		}
		return Outcome{}, s.close(ctx, on)
	case endRestored:
	}
	done := Outcome{Point: j.Point, Restored: j.Apps}
	done.Stopped, err = s.stopAll(ctx, j, apps, instances)
	if err != nil {
		return done, err
	}

	if err := s.prepareRestore(ctx, on, j, apps, keep); err != nil {
		return done, err
	}
	if err := s.Restore(ctx, j.Point, j.Point.Volumes); err != nil {
		return done, err
	}
	done.Reset, err = s.onDisks(ctx, j, "reset the root disk", (*incus.Client).RestoreInstanceDisk)
	if err != nil {
		return done, err
	}
	return done, s.close(ctx, on)
}

// prepareRestore takes the steps of Journal.beforeRestore. on has the journal.
func (s *Store) prepareRestore(ctx context.Context, on *incus.Instance, j Journal, apps []inventory.App, keep Keeping) error {
	starts, err := s.lastStarts(ctx, j.Apps)
	if err != nil {
		return err
	}

	steps := j.beforeRestore(keep, starts.latest())
	if steps.keepInterrupted {
		if err := s.keepInterrupted(ctx, j, apps, starts); err != nil {
			return err
		}
	}
	switch {
	case steps.keepServed:
		err = s.keepServed(ctx, *j.Served, keep)
	case steps.deleteServed:
		err = s.Delete(ctx, *j.Served) // the snapshots of an attempt would hold on to the space
	}
	if err != nil || !steps.noteRestoring {
		return err
	}

	j.Restoring, j.LastStart = true, starts.latest()
	return s.write(ctx, on.Name, on.Description, j)
}

func parseJournal(on *incus.Instance) (Journal, error) {
	var j Journal
	if err := json.Unmarshal([]byte(on.Config[app.KeyJournal]), &j); err != nil {
		return j, fmt.Errorf("could not read %s of %s: %w", app.KeyJournal, on.Name, err)
	}
	j.Apps = inventory.JournalApps(on)
	j.Point.Name = j.Name
	if j.Served != nil {
		j.Served.Name = j.ServedName
	}
	return j, app.CheckFormat("the journal on "+on.Name, j.Point.Format)
}

func (s *Store) readJournal(ctx context.Context, on *incus.Instance) (Journal, []inventory.App, error) {
	j, err := parseJournal(on)
	if err != nil {
		return j, nil, err
	}
	var apps []inventory.App
	for _, name := range j.Apps {
		a, err := s.readApp(ctx, name)
		if err != nil {
			return j, nil, err
		}
		if offline := a.Unreachable(); len(offline) > 0 {
			return j, nil, fmt.Errorf("%w: the provider can't read %s", inventory.ErrOffline, inventory.Joined(offline))
		}
		apps = append(apps, a)
	}
	return j, apps, nil
}

func (j Journal) created(i *inventory.Instance) bool { return i.Config[app.KeyPending] == j.Group }

// stopAll stops the instances in reverse order, and gives each its volumes. It returns those that ran and are neither old nor new.
func (s *Store) stopAll(ctx context.Context, j Journal, apps []inventory.App, instances []*inventory.Instance) ([]*inventory.Instance, error) {
	var kept []*inventory.Instance
	for _, i := range slices.Backward(instances) {
		var err error
		if j.created(i) {
			err = s.Instances.SetBoot(ctx, i.Name, inventory.NoBoot) // it must never run on the restored data
		} else if i.Running() {
			kept = slices.Insert(kept, 0, i)
		}
		if err == nil && !i.Suspended {
			s.Volumes.Log(ctx, "roll back: stop "+i.Name, app.IsStep())
			err = s.Instances.Stop(ctx, i.Name, i.VM)
		}
		if err != nil {
			return kept, fmt.Errorf("could not stop %s: %w", i.Name, err)
		}
	}
	for _, a := range apps {
		if err := s.Volumes.FinishExchanges(ctx, a); err != nil {
			return kept, err
		}
	}
	return kept, nil
}
