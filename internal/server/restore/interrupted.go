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

// This file protects data after an interrupted apply. The App may run for days before the next apply, so both the data from before the update and the
// data written since can be valuable. The provider continues with one of them, and keeps the other as a restore point that only the user deletes.
//
// A rollout that stops several Apps together leaves a Journal on the server, which names the restore point to roll back to. saveInterrupted and
// keepFromPruning handle that case. KeepAbandoned handles a replica that was updated on its own, whose new instance is called the candidate.

// Titles of the warnings about data that a rollback has kept.
const (
	KeptTitle     = "Restore point kept"
	DataKeptTitle = "Changed data kept"
)

// InterruptedPrefix begins the name of the restore point in which KeepAbandoned saves the data of a single replica.
const InterruptedPrefix = "interrupted-"

// startTimes maps the names of instances to the time of their most recent start.
type startTimes map[string]time.Time

func (s startTimes) latest() (latest time.Time) {
	for _, at := range s {
		if at.After(latest) {
			latest = at
		}
	}
	return latest
}

// lastStarts reads the start times of all instances of the given Apps.
func (s *Store) lastStarts(ctx context.Context, apps []string) (startTimes, error) {
	project, err := inventory.ReadProject(ctx, s.Reader.Incus, inventory.NoStates)
	all := startTimes{}
	for _, raw := range project.OfApp(apps...) {
		all[raw.Name] = raw.LastUsedAt
	}
	return all, err
}

// saveInterrupted saves the current data of the journal's Apps as a restore point, before a rollback overwrites it. The Apps must be stopped.
//
// The restore point must name the image that fits the saved data. That is an App's old image, unless:
//   - its new instance has run, and so may have changed the data, or
//   - the interrupted apply was returning to an earlier restore point, and so may have restored the data for the new image. This no longer counts once
//     a rollback has begun to undo that (j.IsRestoring).
func (s *Store) saveInterrupted(ctx context.Context, j Journal, apps []inventory.App, started startTimes) error {
	// The new restore point has the same volumes as the one that the journal is about to restore.
	p := j.Point
	p.Name = timestampedName(p.Owner, "interrupted", started.latest())
	p.Reason = Interrupted
	p.Apps = slices.Clone(p.Apps)
	for _, a := range apps {
		for _, i := range a.Instances() {
			at := slices.IndexFunc(p.Apps, func(one App) bool { return one.Name == a.Name })
			hasRun := started[i.Name].After(j.LastStart)
			wasReturning := j.Point.Reason == Return && !j.IsRestoring
			if at >= 0 && j.isNewInstance(i) && (hasRun || wasReturning) {
				p.Apps[at] = appRecordOf(i, j.Images[a.Name])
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

// keepFromPruning renames the restore point of a journal that won't be rolled back. Pruning goes by the name, so no later apply deletes it.
func (s *Store) keepFromPruning(ctx context.Context, j Journal) error {
	name, err := s.renameAsBefore(ctx, j)
	if err != nil {
		return err
	}
	if name != "" {
		s.Volumes.Warn(KeptTitle, "an earlier apply was interrupted, and its old instances have since been started or deleted by hand. "+
			"The data of %s is not restored, and may have been changed by the new version. To return to the data from %s, set restore_point = %q.",
			inventory.Joined(j.Apps), j.Point.When(), name)
	}
	return nil
}

// renameAsBefore renames the journal's restore point to one that is never pruned, and returns the new name. That is "" if it has no snapshots.
func (s *Store) renameAsBefore(ctx context.Context, j Journal) (string, error) {
	found, err := s.withSnapshots(ctx, j.Point)
	if err != nil || len(found.snapshots) == 0 {
		return "", err
	}
	name := timestampedName(j.Point.Owner, "before", j.Point.Time)
	return name, s.renameSnapshots(ctx, found, name)
}

// KeepAbandoned saves the data that the candidate of an interrupted apply has written as a restore point. It covers only the volumes whose data the
// rollback is going to discard, and does nothing if the candidate has never run.
//
// The candidate must be stopped. old is the instance that it was to replace, or nil. If destroy is set, volumes that are deleted with the App are
// left out.
func (s *Store) KeepAbandoned(ctx context.Context, candidate, old *inventory.Instance, destroy bool) error {
	raw, _, err := s.Incus.UseTarget(anyNode).GetInstance(ctx, candidate.Name)
	if err != nil || raw.LastUsedAt.Unix() <= 0 { // never started
		return err
	}

	// Find the restore point that the rollback is going to restore. It is named after the old instance. Without one, the candidate has the name in a tag.
	beforeName := candidate.Config[app.KeyFound]
	if old != nil {
		beforeName = nameBeforeReplacing(old)
	}
	before, owned, err := s.findReplicaPoint(ctx, beforeName, candidate, nil) // owned has the candidate's restorable volumes, by device
	if err != nil {
		return err
	}

	// The name contains the candidate's last start, so a retry reuses the snapshots unless the candidate has run again.
	p := Point{
		Name: InterruptedPrefix + raw.LastUsedAt.UTC().Format(nameTimeLayout), Owner: before.Owner, Reason: Interrupted,
		Apps: []App{appRecordOf(candidate, "")},
	}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		v := restorableVolume(candidate, device, owned[device])
		v.isMovedCopy = old != nil && old.Mounts[device].Volume == v.Name && old.LocationOf(device) != v.location()
		isDestroyedWithApp := destroy && owned[device].Config[app.KeyRetain] == "false"
		if before.rollbackDiscards(v, isDestroyedWithApp) {
			p.Volumes = append(p.Volumes, v)
		}
	}
	if len(p.Volumes) == 0 {
		return nil
	}

	switch err := s.Keep(ctx, p); {
	case err != nil && destroy: // a destroy has no configuration in which the user could turn this off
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

// rollbackDiscards reports whether a rollback to p loses current data of v that the user may want to keep. isDeletedAnyway is set if the volume is going to be
// deleted anyway.
func (p Point) rollbackDiscards(v Volume, isDeletedAnyway bool) bool {
	if isDeletedAnyway {
		return false
	}

	// A rollback deletes a volume that was copied to another pool or node, and overwrites each volume that is part of the restore point.
	return v.isMovedCopy || slices.ContainsFunc(p.Volumes, v.sameAs)
}
