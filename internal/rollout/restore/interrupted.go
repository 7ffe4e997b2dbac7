package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// After an interrupted apply, an App can run for days before the next one. Whichever data the provider does not continue with becomes a
// restore point that only the user deletes.

// KeptTitle is the title of the warning about such a restore point.
const KeptTitle = "Restore point kept"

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
	instances, err := s.Reader.Incus.GetInstances(ctx, incus.InstancesFilter{NoState: true})
	if err != nil {
		return nil, fmt.Errorf("could not list the instances: %w", err)
	}
	all := starts{}
	for _, raw := range instances {
		if slices.Contains(apps, raw.Config[app.KeyApp]) {
			all[raw.Name] = raw.LastUsedAt
		}
	}
	return all, nil
}

// keepInterrupted takes a restore point of the stopped Apps. An App has its new version there if that has run, or if the data was for it.
func (s *Store) keepInterrupted(ctx context.Context, j Journal, apps []inventory.App, started starts) error {
	p := j.Point
	p.Name, p.Reason, p.Apps = asideName(p.Owner, "interrupted", started.latest()), Interrupted, slices.Clone(p.Apps)
	for _, a := range apps {
		for _, i := range a.Instances() {
			at := slices.IndexFunc(p.Apps, func(one App) bool { return one.Name == a.Name })
			if at >= 0 && j.created(i) && (started[i.Name].After(j.LastStart) || j.Point.Reason == Return && !j.Restoring) {
				p.Apps[at] = appOf(i, j.Images[a.Name])
			}
		}
	}
	if err := s.Keep(ctx, p); err != nil {
		return err
	}
	s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted, and instances have run since. The data of %s returns to %s. "+
		"What was written since then is in restore point %s. Delete its snapshots if you don't need it.", inventory.Joined(j.Apps), j.Point.When(), p.Name)
	return nil
}

// setAside renames the restore point of a journal that is not rolled back, so that no later apply deletes it.
func (s *Store) setAside(ctx context.Context, j Journal) error {
	found, err := s.find(ctx, j.Point)
	if err != nil {
		return err
	}
	name := asideName(j.Point.Owner, "before", j.Point.Time)
	for _, one := range found.snapshots {
		op, err := s.Incus.UseTarget(one.Node).RenameStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, one.name, name)
		if err == nil {
			err = op.Wait(ctx)
		}
		if err != nil {
			return fmt.Errorf("could not rename snapshot %s of volume %s: %w", j.Name, one.holder, err)
		}
	}
	if len(found.snapshots) > 0 {
		s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted, and its old instances have since been started or deleted by hand. "+
			"The data of %s is not restored, and may have been changed by the new version. To return to the data from %s, set restore_point = %q.",
			inventory.Joined(j.Apps), j.Point.When(), name)
	}
	return nil
}
