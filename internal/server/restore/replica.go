package restore

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file handles the restore points of a single replica, which are taken when the replicas of an App are updated one by one. The alternative is a
// "joint" restore point of several Apps that stop together, whose restore is tracked in a record called the journal.
//
// A single replica needs no journal, because its instances show whether the data may have to be restored:
//   - In an update, the old instance is suspended: stopped, but kept for a rollback.
//   - A replica's first instance has the tag app.KeyFound, which names the snapshots of the data that was already in its volumes.
//
// In this file, set is the replica's volumes as its new instance uses them.

// volumesAtRisk returns the volumes of a replica whose existing data its new instance could damage. That excludes shared volumes, new volumes, and
// copies whose original still exists. name is the App's name.
func volumesAtRisk(name string, set *volume.Set) []Volume {
	var all []Volume
	for _, v := range set.Stored() {
		if !v.Want.Shared && !v.IsNew && !v.IsCopy {
			all = append(all, volumeFromPlaced(name, renderer.App{}, v)) // without the App's configuration, no volume counts as a stack's external one
		}
	}
	return all
}

// PointBefore returns the restore point to take before the instance old is replaced with one that runs the image next.
func (c PlannedApp) PointBefore(old *inventory.Instance, set *volume.Set, next Next) Point {
	name := old.Tags.App
	p := Point{
		Name: nameBeforeReplacing(old), Owner: name, Reason: SameImage, ApplyID: c.Volumes.Run, Apps: []App{c.recordOfOld(old)},
		Volumes: volumesAtRisk(name, set),
	}
	if next.DiffersFrom(old) {
		p.SetNextImage(name, next)
	}
	return p
}

// BeforeFirst returns the temporary restore point to take before the first instance of a replica starts. It protects data that is already in the
// volumes, such as that of a destroyed App.
func (c PlannedApp) BeforeFirst(set *volume.Set) Point {
	name := c.Want.App.Name
	return Point{Name: shortenName(name + foundWord + c.Volumes.Run), Owner: name, Reason: Found, Volumes: volumesAtRisk(name, set)}
}

// BeforeInheriting is like BeforeFirst, for existing data that was written by another image build, last. This restore point is kept like that of an
// update. Its name contains the time, because a new App counts its generations from the start again.
func (c PlannedApp) BeforeInheriting(set *volume.Set, last plan.Build, next Next) Point {
	name := c.Want.App.Name
	const generation = 0
	now := c.Volumes.Clock.Now().UTC().Format(nameTimeLayout) // takes the place of the version in the name
	p := Point{
		Name: updatePointName(name, generation, now), Owner: name, Reason: Update, ApplyID: c.Volumes.Run, AddsInstance: true,
		Volumes: volumesAtRisk(name, set),
	}
	p.AddInheritedApp(name, last)
	p.SetNextImage(name, next)
	return p
}

// SuspensionVolumes returns the information to store on an old instance when it is suspended, so that a rollback knows which of its volumes to restore.
// Untouched lists the devices that RestoreOldData need not restore. For a joint restore point that is all of them, because they are restored together with
// the other Apps' volumes instead.
func (p Point) SuspensionVolumes(old *inventory.Instance) instance.Volumes {
	devices := slices.Sorted(maps.Keys(old.Mounts))
	if p.IsJoint {
		return instance.Volumes{Untouched: devices, Point: p.Name}
	}

	isCovered := func(device string) bool { return slices.ContainsFunc(p.Volumes, mountedVolume(old, device).sameAs) }
	return instance.Volumes{Untouched: slices.DeleteFunc(devices, isCovered)}
}

// DeleteBefore deletes the restore point that was taken before the replacement of old. set may be nil.
func (s *Store) DeleteBefore(ctx context.Context, old *inventory.Instance, set *volume.Set) error {
	p, _, err := s.findReplicaPoint(ctx, nameBeforeReplacing(old), old, set)
	if err != nil {
		return err
	}
	return s.Delete(ctx, p)
}

// findReplicaPoint returns one replica's part of the named restore point: the snapshots on the volumes of instance i and of set, either of which may be nil. It
// searches nowhere else, because other replicas have snapshots of the same name, and spares (volumes kept only for their snapshots) may
// have outdated ones.
//
// It also returns the restorable volumes of i, keyed by device name.
func (s *Store) findReplicaPoint(
	ctx context.Context, name string, i *inventory.Instance, set *volume.Set,
) (p Point, owned map[string]volume.Stored, err error) {
	var all []Volume
	if i != nil {
		if owned, err = s.Volumes.RestorableOf(ctx, i); err != nil {
			return p, nil, err
		}
	}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		all = append(all, restorableVolume(i, device, owned[device]))
	}
	if set != nil {
		all = appendUnique(all, volumesAtRisk(s.Volumes.App, set))
	}

	p = Point{Name: name, Owner: s.Volumes.App, snapshotsAreKnown: true}
	for _, v := range all {
		snapshots, err := s.snapshotsOf(ctx, v.location(), v.Name)
		if err != nil {
			return p, nil, err
		}
		for _, one := range snapshots {
			if matchesName(one.Name, name) {
				p.Volumes = appendUnique(p.Volumes, []Volume{v})
				p.snapshots = append(p.snapshots, snapshot{Volume: v, storedOn: v.Name, snapshotName: one.Name, created: one.CreatedAt})
			}
		}
	}
	return p, owned, nil
}

// restorableVolume returns the volume that i mounts as device. stored is that volume as read from the server.
func restorableVolume(i *inventory.Instance, device string, stored volume.Stored) Volume {
	v := mountedVolume(i, device)
	v.IsUnmanaged = stored.Config[app.KeyApp] == ""
	return v
}

// RestoreOldData restores the data of the suspended instance old during a rollback. There are two cases:
//   - set is not nil: old will run again. A missing snapshot of a volume that the new instance could have damaged is an error. The restore point stays.
//   - set is nil: old is going to be deleted. A missing snapshot causes only a warning, and the restore point is deleted after the restore.
func (s *Store) RestoreOldData(ctx context.Context, old *inventory.Instance, set *volume.Set) error {
	raw, _, err := s.Incus.UseTarget(anyNode).GetInstance(ctx, old.Name)
	if err != nil {
		return fmt.Errorf("could not read %s: %w", old.Name, err)
	}
	suspension, _, _ := inventory.SuspensionOf(raw)
	if isJoint := suspension.Point != ""; isJoint || !inventory.IsSuspended(raw) {
		// A joint restore point is restored as a whole, elsewhere. If old isn't suspended, there is nothing to undo: either no new instance has used its
		// volumes, or old has run on them since.
		return nil
	}

	p, owned, err := s.findReplicaPoint(ctx, nameBeforeReplacing(old), old, set)
	if err != nil {
		return err
	}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		v := mountedVolume(old, device)
		hasSnapshot := slices.ContainsFunc(p.Volumes, v.sameAs)
		isUnchanged := slices.Contains(suspension.Untouched, device) || raw.Config[app.KeyUpgrade] != "" // a major upgrade changes only clones
		if hasSnapshot || isUnchanged {
			continue
		}
		if set != nil && slices.ContainsFunc(volumesAtRisk(v.App, set), v.sameAs) {
			return s.missingError(v, p.Name)
		}
		s.Volumes.Warn(app.NotRestoredTitle, "%s.", missingText(v, p.Name))
	}

	keepsOld := set != nil
	if err := s.Restore(ctx, p, p.Volumes); err != nil || keepsOld || len(p.Volumes) == 0 {
		return err
	}
	// Record the restore before deleting the snapshots, so that a repeated rollback doesn't miss them.
	if err := s.Instances.MarkRestored(ctx, old); err != nil {
		return fmt.Errorf("could not update the provider's metadata on %s: %w", old.Name, err)
	}
	return s.Delete(ctx, p)
}

func missingText(v Volume, snapshot string) string {
	return fmt.Sprintf("snapshot %s of volume %s is missing, so the volume may contain changes by the new version", snapshot, v.Name)
}

func (s *Store) missingError(v Volume, snapshot string) error {
	project := ""
	if name := s.Volumes.Project; name != "" && name != "default" {
		project = " --project " + name
	}
	return fmt.Errorf("%s. The old version was not started on this data. Restore the volume from a backup, or decide to keep the data. "+
		"Then run `incus storage volume snapshot create %s %s %s%s` and apply again", missingText(v, snapshot), v.Pool, v.Name, snapshot, project)
}

// RestoreFoundData restores the data that existed before first, a replica's first instance, started. It then deletes taken, the temporary restore point
// from BeforeFirst. first is nil if the instance is already gone.
//
// taken.Volumes lists the volumes that this apply has snapshotted. RestoreFoundData clears the list once they are restored.
func (s *Store) RestoreFoundData(ctx context.Context, taken *Point, first *inventory.Instance, set *volume.Set) error {
	p, _, err := s.findReplicaPoint(ctx, taken.Name, first, set)
	if err == nil {
		err = s.Restore(ctx, p, appendUnique(p.Volumes, taken.Volumes))
	}
	if err != nil {
		return err
	}
	taken.Volumes = nil
	return s.Delete(ctx, p)
}
