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

// This file implements the journal, which makes the rollback of several Apps all or nothing. A journal records that their data may have changed since
// a restore point. It is a single tag on one instance, written after the restore point is complete and before any data changes. It is removed once
// the rollout is committed, or once all volumes are restored. A rollout is committed when a tag on a new instance records that the new version stays.
//
// If an apply is interrupted, the next apply or destroy of any of the Apps resolves the journal before it does anything else.

// Journal is the record of a rollout that may still have to be rolled back. It is stored as JSON in the tag app.KeyJournal.
type Journal struct {
	Name            string            `json:"name"`     // the name of Point, which the JSON form of a Point omits
	Point           Point             `json:"point"`    // the restore point that a rollback restores
	RolloutID       string            `json:"group"`    // the rollout's ID, which the new instances have in app.KeyPending
	Images          map[string]string `json:"images"`   // the names of the new images, keyed by App
	HasOldInstances bool              `json:"replaces"` // the rollout has suspended (stopped, but kept) old instances
	// LastStart is the latest start of any instance of the Apps when the journal was written, by the server's clock. A later start shows that the
	// data may have changed.
	LastStart   time.Time `json:"last_start"`
	IsRestoring bool      `json:"restoring,omitempty"` // a rollback has begun to restore volumes
	// IsDataInUse is set if an instance keeps running on the data. The data can then change even though no instance starts after LastStart.
	IsDataInUse bool `json:"in_use,omitempty"`
	// Disks names the instances whose root disks a rollback resets.
	Disks []string `json:"disks,omitempty"`
	// FailedPoint is set (by RecordServed) if clients could write to the new version. A rollback would discard their writes, so it first saves the
	// data as this second restore point.
	FailedPoint     *Point `json:"served,omitempty"`
	FailedPointName string `json:"served_name,omitempty"` // the name of that restore point, which the JSON form of a Point omits

	Apps []string `json:"-"` // the Apps that the journal covers, in start order; stored in app.KeyJournalApps
}

// OpenJournal writes the journal to the named instance, which must not be deleted before the rollout is committed. It then takes the snapshots of the root
// disks in j.Disks.
func (s *Store) OpenJournal(ctx context.Context, instance string, j Journal) error {
	raw, _, err := s.Incus.UseTarget(anyNode).GetInstance(ctx, instance)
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
	if err := s.writeJournal(ctx, instance, raw.Description, j); err != nil {
		return err
	}

	_, err = s.forEachDisk(ctx, j, "take a snapshot", (*incus.Client).SnapshotInstanceDisk)
	return err
}

// writeJournal stores j in the tags of the named instance. description is the instance's current description, which the update must keep.
func (s *Store) writeJournal(ctx context.Context, instance, description string, j Journal) error {
	text, _ := json.Marshal(j) // can't fail for strings, numbers and the present time
	tags := map[string]string{app.KeyJournal: string(text), app.KeyJournalApps: strings.Join(j.Apps, ",")}
	if err := s.Instances.Tag(ctx, instance, description, tags); err != nil {
		return fmt.Errorf("could not update the provider's metadata on %s: %w", instance, err)
	}
	return nil
}

// CloseJournal removes the journal that covers the named App, if there is one.
func (s *Store) CloseJournal(ctx context.Context, name string) error {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return err
	}
	return s.closeJournal(ctx, a.Journal)
}

// closeJournal deletes the root disk snapshots of a journal, and then removes the journal from carrier, the instance that stores it.
func (s *Store) closeJournal(ctx context.Context, carrier *incus.Instance) error {
	j, _ := parseJournal(carrier) // a damaged journal names no disks, and is removed anyway
	if _, err := s.forEachDisk(ctx, j, "delete the snapshot", (*incus.Client).DeleteInstanceSnapshot); err != nil {
		return err
	}

	if err := s.Instances.Tag(ctx, carrier.Name, carrier.Description, map[string]string{app.KeyJournal: "", app.KeyJournalApps: ""}); err != nil {
		return fmt.Errorf("could not update the provider's metadata on %s: %w", carrier.Name, err)
	}
	return nil
}

// Outcome is the result of Resolve.
type Outcome struct {
	Point      Point                 // the restore point of the rollout
	Restored   []string              // the Apps whose data was restored; all their instances are stopped
	ResetDisks []string              // the instances whose root disks were restored
	Stopped    []*inventory.Instance // the running instances that Resolve stopped and that weren't being replaced, in start order
}

// Keeping says in which cases Resolve saves the current data as a restore point before it overwrites that data.
type Keeping int

// The values of Keeping.
const (
	KeepNoted   Keeping = iota // only if Journal.FailedPoint is set; used by the apply that wrote the journal
	KeepAll                    // also if any instance has run since the journal was written; used by a later apply
	KeepNothing                // never, because the user has set keep_failed_data = false
)

// Resolve ends the rollout whose journal covers the named App, and removes the journal. It does nothing if there is no journal.
//
// Resolve stops all instances of the journal's Apps and restores their data, unless the rollout was committed or the user has since started or
// deleted its old instances; see Journal.resolution. The caller must hold the locks of all these Apps.
func (s *Store) Resolve(ctx context.Context, name string, keep Keeping) (Outcome, error) {
	a, err := s.readApp(ctx, name)
	if err != nil || a.Journal == nil {
		return Outcome{}, err
	}
	carrier := a.Journal
	j, apps, err := s.readJournal(ctx, carrier)
	if err != nil {
		return Outcome{}, err
	}
	var instances []*inventory.Instance
	for _, one := range apps {
		instances = append(instances, one.Instances()...)
	}

	switch j.resolution(instances) {
	case endCommitted:
		return Outcome{}, s.closeJournal(ctx, carrier)
	case endSetAside: // the user has intervened, so keep both the current data and the restore point
		if err := s.keepFromPruning(ctx, j); err != nil {
			return Outcome{}, err
		}
		return Outcome{}, s.closeJournal(ctx, carrier)
	case endRestored: // continues below
	}

	outcome := Outcome{Point: j.Point, Restored: j.Apps}
	outcome.Stopped, err = s.stopAll(ctx, j, apps, instances)
	if err != nil {
		return outcome, err
	}

	if err := s.prepareRestore(ctx, carrier, j, apps, keep); err != nil {
		return outcome, err
	}
	if err := s.Restore(ctx, j.Point, j.Point.Volumes); err != nil {
		return outcome, err
	}
	outcome.ResetDisks, err = s.forEachDisk(ctx, j, "reset the root disk", (*incus.Client).RestoreInstanceDisk)
	if err != nil {
		return outcome, err
	}
	return outcome, s.closeJournal(ctx, carrier)
}

// prepareRestore saves the current data if necessary, and records in the journal that the restore begins. carrier is the instance that stores the
// journal.
func (s *Store) prepareRestore(ctx context.Context, carrier *incus.Instance, j Journal, apps []inventory.App, keep Keeping) error {
	starts, err := s.lastStarts(ctx, j.Apps)
	if err != nil {
		return err
	}

	// Up to two restore points save the current data: an "interrupted" one if instances have run after an interrupted apply wrote the journal, and
	// j.FailedPoint if clients could write to the failed version. If the user has declined such data, an earlier attempt at the latter is deleted.
	steps := j.stepsBeforeRestore(keep, starts.latest())
	if steps.saveInterrupted {
		if err := s.saveInterrupted(ctx, j, apps, starts); err != nil {
			return err
		}
	}
	switch {
	case steps.saveFailedData:
		err = s.saveFailedData(ctx, *j.FailedPoint, keep)
	case steps.deleteFailedData:
		err = s.Delete(ctx, *j.FailedPoint) // snapshots from an earlier attempt would keep using space
	}
	if err != nil || !steps.recordRestoring {
		return err
	}

	// Record the beginning of the restore, so that a retry doesn't mistake half-restored data for new data.
	j.IsRestoring, j.LastStart = true, starts.latest()
	return s.writeJournal(ctx, carrier.Name, carrier.Description, j)
}

// parseJournal decodes the journal that is stored on the instance carrier.
func parseJournal(carrier *incus.Instance) (Journal, error) {
	var j Journal
	if err := json.Unmarshal([]byte(carrier.Config[app.KeyJournal]), &j); err != nil {
		return j, fmt.Errorf("could not read %s of %s: %w", app.KeyJournal, carrier.Name, err)
	}
	j.Apps = inventory.JournalApps(carrier)
	j.Point.Name = j.Name
	if j.FailedPoint != nil {
		j.FailedPoint.Name = j.FailedPointName
	}
	return j, app.CheckFormat("the journal on "+carrier.Name, j.Point.Format)
}

// readJournal decodes the journal on carrier and reads all its Apps. It returns an error if any of their instances is on an offline node.
func (s *Store) readJournal(ctx context.Context, carrier *incus.Instance) (Journal, []inventory.App, error) {
	j, err := parseJournal(carrier)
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

// isNewInstance reports whether the journal's rollout has created i.
func (j Journal) isNewInstance(i *inventory.Instance) bool {
	return i.Config[app.KeyPending] == j.RolloutID
}

// stopAll stops the instances in reverse order, and reattaches volumes that an interrupted restore has left detached. It returns the instances that
// were running and that the rollout has not created, so that the caller can start them again.
func (s *Store) stopAll(ctx context.Context, j Journal, apps []inventory.App, instances []*inventory.Instance) ([]*inventory.Instance, error) {
	var toRestart []*inventory.Instance
	for _, i := range slices.Backward(instances) {
		var err error
		if j.isNewInstance(i) {
			err = s.Instances.SetBoot(ctx, i.Name, inventory.NoBoot) // the new version must never start on the restored data
		} else if i.Running() {
			toRestart = slices.Insert(toRestart, 0, i)
		}
		// A suspended instance is an old one that the rollout has already stopped.
		if err == nil && !i.Suspended {
			s.Volumes.Log(ctx, "roll back: stop "+i.Name, app.StepLogFields())
			err = s.Instances.Stop(ctx, i.Name, i.VM)
		}
		if err != nil {
			return toRestart, fmt.Errorf("could not stop %s: %w", i.Name, err)
		}
	}

	// An exchange restores a volume by replacing it with a clone of a snapshot, and detaches the volume meanwhile.
	for _, a := range apps {
		if err := s.Volumes.FinishExchanges(ctx, a); err != nil {
			return toRestart, err
		}
	}
	return toRestart, nil
}
