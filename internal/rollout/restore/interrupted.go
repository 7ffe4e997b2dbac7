package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// After an interrupted apply, an App can run for days before the next one. Whichever data the provider does not continue with becomes a
// restore point that only the user deletes.

// KeptTitle is the title of the warning about such a restore point.
const KeptTitle = "Restore point kept"

// asideName is the same in each attempt to resolve a journal.
func (j Journal) asideName(word string) string {
	suffix := "-" + word + "-" + j.Point.Time.Format("20060102-150405")
	return j.Point.Owner[:min(len(j.Point.Owner), volume.MaxName-len(suffix))] + suffix
}

// keepInterrupted takes a restore point of the stopped Apps, if a new instance has run.
func (s *Store) keepInterrupted(ctx context.Context, j Journal, apps []inventory.App) error {
	p, ran := j.Point, false
	p.Name, p.Reason, p.Apps = j.asideName("interrupted"), Interrupted, slices.Clone(p.Apps)
	for _, a := range apps {
		for _, i := range a.Instances() {
			at := slices.IndexFunc(p.Apps, func(one App) bool { return one.Name == a.Name })
			if !j.created(i) || at < 0 {
				continue
			}
			raw, _, err := s.Incus.UseTarget("").GetInstance(ctx, i.Name)
			if err != nil {
				return fmt.Errorf("could not read %s: %w", i.Name, err)
			}
			p.Apps[at], ran = appOf(i, j.Images[a.Name]), ran || raw.LastUsedAt.Unix() > 0
		}
	}
	if !ran {
		return nil
	}
	if err := s.take(ctx, p); err != nil {
		return err
	}
	s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted after the new version had started. The data of %s returns to %s. "+
		"What was written since then is in restore point %s. Delete its snapshots if you don't need it.", inventory.Joined(j.Apps), j.Point.When(), p.Name)
	return nil
}

// setAside renames the restore point of a journal that is not rolled back, so that no later apply deletes it.
func (s *Store) setAside(ctx context.Context, j Journal) error {
	found, err := s.find(ctx, j.Point)
	if err != nil {
		return err
	}
	name := j.asideName("before")
	for _, one := range found.snapshots {
		op, err := s.Incus.UseTarget(one.Node).RenameStoragePoolVolumeSnapshot(ctx, one.Pool, one.holder, j.Name, name)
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
