package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// After an interrupted apply, an App can run for days before the next one. Whichever data the provider does not continue with becomes a
// restore point that only the user deletes.

// The titles of the warnings about data that a rollback has left.
const (
	KeptTitle     = "Restore point kept"
	DataKeptTitle = "Changed data kept"
)

// InterruptedPrefix begins the name of such a restore point of a single replica.
const InterruptedPrefix = "interrupted-"

// starts has the time of the latest start of instances, by their names.
type starts map[string]time.Time

func (s starts) latest() (latest time.Time) {
	for _, at := range s {
		if at.After(latest) {
			latest = at
		}
	}
	return latest
}

func (s *Store) lastStarts(ctx context.Context, apps []string) (starts, error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	all := starts{}
	for _, raw := range project.OfApp(apps...) {
		all[raw.Name] = raw.LastUsedAt
	}
	return all, err
}

// keepInterrupted takes a restore point of the stopped Apps. An App has its new version there if that has run, or if the data was for it.
func (s *Store) keepInterrupted(ctx context.Context, j Journal, apps []inventory.App, started starts) error {
	p := j.Point
	p.Name = asideName(p.Owner, "interrupted", started.latest())
	p.Reason = Interrupted
	p.Apps = slices.Clone(p.Apps)
	for _, a := range apps {
		for _, i := range a.Instances() {
			at := slices.IndexFunc(p.Apps, func(one App) bool { return one.Name == a.Name })
			if at >= 0 && j.created(i) && (started[i.Name].After(j.LastStart) || (j.Point.Reason == Return && !j.Restoring)) {
				p.Apps[at] = appOf(i, j.Images[a.Name])
			}
		}
	}
	if err := s.Keep(ctx, p); err != nil {
		return err
	}
	s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted, and instances have run since. The data of %s returns to %s. "+
		"What was written since then is in restore point %s. Delete its snapshots if you don't need it.", inventory.Joined(j.Apps), j.Point.When(), p.Name)

	if added := j.addedVolumes(apps, started); len(added) > 0 {
		s.Volumes.Warn(DataKeptTitle, "the interrupted apply has added volumes, and its services have run with them: %s. "+
			"These are in no restore point, and keep what was written to them.", inventory.Joined(added))
	}
	return nil
}

// setAside renames the restore point of a journal that is not rolled back, so that no later apply deletes it.
func (s *Store) setAside(ctx context.Context, j Journal) error {
	found, err := s.find(ctx, j.Point)
	if err != nil {
		return err
	}
	name := asideName(j.Point.Owner, "before", j.Point.Time)
	if err := s.rename(ctx, found, name); err != nil {
		return err
	}
	if len(found.snapshots) > 0 {
		s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted, and its old instances have since been started or deleted by hand. "+
			"The data of %s is not restored, and may have been changed by the new version. To return to the data from %s, set restore_point = %q.",
			inventory.Joined(j.Apps), j.Point.When(), name)
	}
	return nil
}

// KeepAbandoned takes a restore point of what the stopped candidate of an interrupted apply has written, as far as a rollback discards it. old is nil
// if the replica had no instance. In a destroy, it leaves out the volumes that are deleted.
func (s *Store) KeepAbandoned(ctx context.Context, candidate, old *inventory.Instance, destroy bool) error {
	raw, _, err := s.Incus.UseTarget("").GetInstance(ctx, candidate.Name)
	if err != nil || raw.LastUsedAt.Unix() <= 0 {
		return err
	}
	restored := candidate.Config[app.KeyFound]
	if old != nil {
		restored = nameBefore(old)
	}
	before, owned, err := s.locate(ctx, restored, candidate, nil)
	if err != nil {
		return err
	}

	// A retry finds the snapshots, unless the instance has run again.
	p := Point{Name: InterruptedPrefix + raw.LastUsedAt.UTC().Format(timeInName), Owner: before.Owner, Reason: Interrupted, Apps: []App{appOf(candidate, "")}}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		v := ownedVolume(candidate, device, owned[device])
		v.moved = old != nil && old.Mounts[device].Volume == v.Name && old.LocationOf(device) != v.place()
		if before.discards(v, destroy && owned[device].Config[app.KeyRetain] == "false") {
			p.Volumes = append(p.Volumes, v)
		}
	}
	if len(p.Volumes) == 0 {
		return nil
	}

	switch err := s.Keep(ctx, p); {
	case err != nil && destroy: // which has no configuration
		return fmt.Errorf("%w. To destroy without that copy, delete instance %s", err, candidate.Name)
	case err != nil:
		return err
	}

	var places []string
	for _, v := range p.Volumes {
		places = append(places, fmt.Sprintf("volume %s in pool %s", v.Name, v.Pool))
	}
	s.Volumes.Warn("Data of the interrupted update kept", "instance %s of an interrupted apply has run, and clients may have written to it. "+
		"The rollback returns to the data from before that apply. The newer data is in snapshot %s of %s. "+
		"Delete it when you no longer need it.", candidate.Name, p.Name, strings.Join(places, ", and of "))
	return nil
}

// discards reports whether a return to the restore point loses what a volume has now, and the user may miss that. unwanted is set if the volume
// is to be deleted anyway.
func (p Point) discards(v Volume, unwanted bool) bool {
	if unwanted {
		return false
	}

	// A rollback deletes the copy of a volume, and restores any other volume that it has.
	return v.moved || slices.ContainsFunc(p.Volumes, v.is)
}
