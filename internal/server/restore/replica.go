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

// The smallest restore point covers one replica. It needs no journal: the suspension of the old instance, or app.KeyFound of a first
// instance, says that the data may have left it.

// atRisk returns the volumes of a replica that have data, and to which its new instance writes.
func atRisk(name string, set *volume.Set) []Volume {
	var all []Volume
	for _, v := range set.Stored() {
		if !v.Want.Shared && !v.New && !v.Copy {
			all = append(all, placed(name, renderer.App{}, v))
		}
	}
	return all
}

// Before returns the restore point to take before a replica's instance is replaced.
func (c PlannedApp) Before(old *inventory.Instance, set *volume.Set, next Next) Point {
	name := old.Tags.App
	p := Point{Name: nameBefore(old), Owner: name, Reason: SameImage, Run: c.Volumes.Run, Apps: []App{c.appOf(old)}, Volumes: atRisk(name, set)}
	if next.DiffersFrom(old) {
		p.Leaves(name, next)
	}
	return p
}

// BeforeFirst returns the restore point to take before the first instance of a replica starts.
func (c PlannedApp) BeforeFirst(set *volume.Set) Point {
	name := c.Want.App.Name
	return Point{Name: shortened(name + foundWord + c.Volumes.Run), Owner: name, Reason: Found, Volumes: atRisk(name, set)}
}

// BeforeInheriting is BeforeFirst for the data of another build. It stays, like the restore point of an update. Its name has the time, because the
// generations of a new App begin again.
func (c PlannedApp) BeforeInheriting(set *volume.Set, last plan.Build, next Next) Point {
	name := c.Want.App.Name
	p := Point{
		Name: nameOf(name, 0, c.Volumes.Clock.Now().UTC().Format(timeInName)), Owner: name, Reason: Update, Run: c.Volumes.Run, Adds: true,
		Volumes: atRisk(name, set),
	}
	p.Inherits(name, last)
	p.Leaves(name, next)
	return p
}

// Awaited returns the parts of an old instance's suspension that tell a rollback how to restore its data.
func (p Point) Awaited(old *inventory.Instance) instance.Volumes {
	devices := slices.Sorted(maps.Keys(old.Mounts))
	if p.Joint {
		return instance.Volumes{Untouched: devices, Point: p.Name}
	}
	return instance.Volumes{Untouched: slices.DeleteFunc(devices, func(device string) bool { return slices.ContainsFunc(p.Volumes, mounted(old, device).is) })}
}

// DeleteBefore deletes the restore point that an update of an old instance has taken. set may be nil.
func (s *Store) DeleteBefore(ctx context.Context, old *inventory.Instance, set *volume.Set) error {
	p, _, err := s.locate(ctx, nameBefore(old), old, set)
	if err != nil {
		return err
	}
	return s.Delete(ctx, p)
}

// locate returns the restore point with a name, with those volumes of an instance and of a set that have its snapshot. Both may be nil. Other
// replicas have snapshots of the same name, and spare volumes may have outdated ones. It also returns the volumes of the instance, by device.
func (s *Store) locate(ctx context.Context, name string, i *inventory.Instance, set *volume.Set) (p Point, owned map[string]volume.Stored, err error) {
	var all []Volume
	if i != nil {
		if owned, err = s.Volumes.Owned(ctx, i); err != nil {
			return p, nil, err
		}
	}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		all = append(all, ownedVolume(i, device, owned[device]))
	}
	if set != nil {
		all = withVolumes(all, atRisk(s.Volumes.App, set))
	}
	p = Point{Name: name, Owner: s.Volumes.App, located: true}
	for _, v := range all {
		snapshots, err := s.snapshotsOf(ctx, v.place(), v.Name)
		if err != nil {
			return p, nil, err
		}
		for _, one := range snapshots {
			if isNamed(one.Name, name) {
				p.Volumes = withVolumes(p.Volumes, []Volume{v})
				p.snapshots = append(p.snapshots, snapshot{Volume: v, holder: v.Name, name: one.Name, created: one.CreatedAt})
			}
		}
	}
	return p, owned, nil
}

func ownedVolume(i *inventory.Instance, device string, have volume.Stored) Volume {
	v := mounted(i, device)
	v.Existing = have.Config[app.KeyApp] == ""
	return v
}

// ReturnOld restores the data of a suspended instance. set is nil if the instance is going to be deleted. A missing snapshot is then only a warning,
// and the restore point is deleted.
func (s *Store) ReturnOld(ctx context.Context, old *inventory.Instance, set *volume.Set) error {
	raw, _, err := s.Incus.UseTarget("").GetInstance(ctx, old.Name)
	if err != nil {
		return fmt.Errorf("could not read %s: %w", old.Name, err)
	}
	held, _, _ := inventory.SuspensionOf(raw)
	if held.Point != "" || !inventory.IsSuspended(raw) {
		return nil // a journal has restored all volumes at once, no new instance has had them, or the old instance has run since
	}
	p, owned, err := s.locate(ctx, nameBefore(old), old, set)
	if err != nil {
		return err
	}
	for _, device := range slices.Sorted(maps.Keys(owned)) {
		v := mounted(old, device)
		if slices.ContainsFunc(p.Volumes, v.is) || slices.Contains(held.Untouched, device) || raw.Config[app.KeyUpgrade] != "" { // which changes only clones
			continue
		}
		if set != nil && slices.ContainsFunc(atRisk(v.App, set), v.is) {
			return s.missingError(v, p.Name)
		}
		s.Volumes.Warn("Data not restored", "%s.", missingText(v, p.Name))
	}
	if err := s.Restore(ctx, p, p.Volumes); err != nil || set != nil || len(p.Volumes) == 0 {
		return err
	}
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

// ReturnFound restores the data that the first instance of a replica has found, and deletes that restore point. taken has the volumes of which
// this apply has taken the snapshot, until they are restored. first is nil if the instance is gone.
func (s *Store) ReturnFound(ctx context.Context, taken *Point, first *inventory.Instance, set *volume.Set) error {
	p, _, err := s.locate(ctx, taken.Name, first, set)
	if err == nil {
		err = s.Restore(ctx, p, withVolumes(p.Volumes, taken.Volumes))
	}
	if err != nil {
		return err
	}
	taken.Volumes = nil
	return s.Delete(ctx, p)
}
