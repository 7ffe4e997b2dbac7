package restore

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// This file works out which Apps and volumes the restore point of a planned change has to cover, and what it is named.

// PlannedApp is an App with its desired configuration, its plan and its observed state. The App's owner is its stack, or else the App itself. Its
// owned upstreams are the Apps that it depends on and has marked with restore = true.
type PlannedApp struct {
	Want     plan.Request
	Plan     plan.Plan
	Observed inventory.App // just read from the server
	Volumes  *volume.Store
}

// Owner returns the name of the App or the stack whose restore points contain the App's data.
func (c PlannedApp) Owner() string { return cmp.Or(c.Want.App.Owner, c.Want.App.Name) }

// recordOfOld returns a restore point's entry for the App of old instance i. An instance doesn't store its image name as the user wrote it, so the name is
// taken from the previous or the new configuration, whichever has the instance's configuration hash. If neither does, the name stays empty.
func (c PlannedApp) recordOfOld(i *inventory.Instance) App {
	instanceHash := i.Tags.Spec
	switch rendered := c.Plan.Rendered[i.Tags.Replica]; { // Cold is the hash of the settings whose change replaces an instance
	case rendered.Previous != nil && instanceHash == rendered.Previous.Cold:
		return appRecordOf(i, rendered.Previous.Image)
	case instanceHash == rendered.Cold:
		return appRecordOf(i, c.Want.App.Image)
	}
	return appRecordOf(i, "")
}

// newestInstance returns the App's active instance with the highest generation, or nil if there is none.
func newestInstance(a inventory.App) *inventory.Instance {
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && i.Tags.Generation == a.NewestGeneration() {
			return i
		}
	}
	return nil
}

// withConfig returns v with the fields filled in that depend on want, the volume's configuration in App a.
func withConfig(v Volume, a renderer.App, want renderer.Volume) Volume {
	v.IsUnmanaged, v.Shared = want.Existing != "", want.Shared
	v.isExternal = v.IsUnmanaged && a.IsService() // an external volume of a Compose file
	v.isSingleFile = want.IsFile()
	// Common is set for a volume that belongs to a stack, and its Folder if the volume has taken over the data of a server folder.
	v.replacesFolder = want.Common != nil && want.Common.Folder != ""
	return v
}

// volumesBeforeChange returns the volumes that the App had in its previous configuration.
func (c PlannedApp) volumesBeforeChange() []Volume {
	if c.Want.Prior.Config == nil {
		return nil
	}
	return volumesOf(c.Observed, c.Want.Prior.Config.App)
}

// volumesOf returns the volumes that are configured in wanted and mounted by the App's active instances.
func volumesOf(a inventory.App, wanted renderer.App) []Volume {
	var all []Volume
	for _, key := range a.Keys() {
		for _, v := range wanted.Volumes {
			if i := a.Replicas[key].Active; i != nil && i.Mounts[v.Name].Volume != "" {
				all = append(all, withConfig(mountedVolume(i, v.Name), wanted, v))
			}
		}
	}
	return all
}

// volumesAfterChange returns the volumes that the App and its owned upstreams use after the change, at their current locations. Some of them may not exist
// yet. It also returns the owned upstreams.
func (s *Store) volumesAfterChange(ctx context.Context, c PlannedApp) (all []Volume, upstreams []inventory.App, err error) {
	for _, t := range c.Plan.Tasks {
		if t.Action == plan.Skip || t.Action == plan.Remove {
			continue
		}
		set := c.Volumes.OfTask(c.Observed, t, t.Replica.Node)
		for _, v := range set.All() {
			one := Volume{App: c.Want.App.Name, Name: v.Name, Pool: v.Pool}
			// A volume that the current instance mounts is recorded where it is now, even if the change moves it.
			if set.Current != nil && set.Current.Mounts[v.Want.Name].Volume == v.Name {
				one = mountedVolume(set.Current, v.Want.Name)
			}
			all = append(all, withConfig(one, c.Want.App, v.Want))
		}
	}

	for _, name := range c.Want.App.Owned() {
		a, err := s.readApp(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		configured := renderer.App{AppSpec: renderer.AppSpec{Volumes: c.upstreamVolumes(a)}}
		all = append(all, volumesOf(a, configured)...)
		upstreams = append(upstreams, a)
	}
	return all, upstreams, nil
}

// upstreamVolumes returns the volumes that are configured for an upstream. If its configuration is unknown, it returns all writable custom volumes
// that the upstream's newest instance mounts.
func (c PlannedApp) upstreamVolumes(upstream inventory.App) []renderer.Volume {
	if want, known := c.Want.Others.Upstreams[upstream.Name]; known {
		return want.App.Volumes
	}
	var all []renderer.Volume
	if i := newestInstance(upstream); i != nil {
		for _, device := range slices.Sorted(maps.Keys(i.Mounts)) {
			if app.IsTrue(i.OwnDevices[device]["readonly"]) {
				continue
			}
			v := renderer.Volume{Name: device}
			if isManaged := strings.HasPrefix(i.Mounts[device].Volume, upstream.Name+"-"); !isManaged { // managed volumes are named after their App
				v.Existing = i.Mounts[device].Volume
			}
			all = append(all, v)
		}
	}
	return all
}

// Rollout describes the restore points of a joint rollout, which stops all its Apps together to take a single restore point.
type Rollout struct {
	Point            Point           // the restore point to take; the caller adds the new images with Point.SetNextImage
	Upstreams        []inventory.App // the owned upstreams, which aren't updated but must stop for the restore point
	Target           *Point          // the restore point to return to; nil for none
	VolumesToRestore []Volume        // the volumes that are restored from Target
	PriorVolumes     []Volume        // the volumes of Point that existed before this apply, as opposed to those that it has imported
	HasNoInstances   bool            // no App has an instance yet
	ExcludedVolumes  []string        // the names of the volumes that Point leaves out, because others use them too
}

// WithoutPoint returns the Rollout for a change whose new instances can't modify any data. Its restore point has no volumes and is never taken.
func WithoutPoint(owner string) Rollout {
	return Rollout{Point: Point{Name: owner + "-none", Owner: owner, IsJoint: true}}
}

// Prepare determines the restore point that a joint rollout of the given Apps has to take, and the one that it returns to, if any. It changes nothing
// on the server.
func (s *Store) Prepare(ctx context.Context, changes []PlannedApp) (Rollout, error) {
	// SameImage is only the initial reason, because the caller has yet to add the new images.
	result := Rollout{Point: Point{Owner: changes[0].Owner(), IsJoint: true, Reason: SameImage}}
	var (
		volumesAfter, volumesBefore []Volume
		apps                        []inventory.App
		targetName                  string
	)
	for _, c := range changes {
		volumes, upstreams, err := s.volumesAfterChange(ctx, c)
		if err != nil {
			return result, err
		}
		volumesAfter, volumesBefore = appendUnique(volumesAfter, volumes), append(volumesBefore, c.volumesBeforeChange()...)
		apps = append(apps, c.Observed)
		result.Upstreams = append(result.Upstreams, upstreams...)
		targetName = cmp.Or(targetName, c.Plan.RestorePoint)
		if i := newestInstance(c.Observed); i != nil {
			result.Point.Apps = append(result.Point.Apps, c.recordOfOld(i))
		}
		result.Point.AddsInstance = result.Point.AddsInstance || (c.Want.App.IsService() && c.Plan.Has(plan.Create))
	}
	for _, a := range result.Upstreams {
		if i := newestInstance(a); i != nil {
			result.Point.Apps = append(result.Point.Apps, App{Name: a.Name, Generation: i.Tags.Generation, Version: i.Tags.Version, Upstream: true})
		}
	}
	result.HasNoInstances = len(result.Point.Apps) == 0

	// The restore point covers the existing volumes that the Apps use before or after the change.
	cache := s.newVolumeCache()
	for _, v := range appendUnique(slices.Clone(volumesAfter), volumesBefore) {
		stored, err := cache.find(ctx, v)
		if err != nil {
			return result, err
		}
		switch {
		case stored == nil: // not created yet
		case v.isExcluded(stored, slices.Concat(apps, result.Upstreams)):
			result.ExcludedVolumes = append(result.ExcludedVolumes, v.Name)
		default:
			v.Node = stored.Node
			result.Point.Volumes = append(result.Point.Volumes, v)
			if isFromThisApply := stored.Config[app.KeyRun] == s.Volumes.Run; !isFromThisApply { // Run is the ID of this apply
				result.PriorVolumes = append(result.PriorVolumes, v)
			}
		}
	}

	all, err := s.readPoints(ctx, result.Point.Owner, result.Point.Volumes)
	if err != nil {
		return result, err
	}
	result.Point.Name = nextName(changes[0], all)
	if targetName == "" {
		return result, nil
	}

	// The user has set restore_point. Restore the volumes that stay in use, except for those that keep their current data, such as external ones.
	result.Point.Reason = Return
	result.Target = findPoint(all, targetName)
	if result.Target == nil {
		return result, fmt.Errorf("restore point %q does not exist", targetName)
	}
	result.VolumesToRestore = slices.DeleteFunc(slices.Clone(result.Point.Volumes), func(v Volume) bool {
		return !slices.ContainsFunc(volumesAfter, v.sameAs) || result.Target.leavesUnchanged(v)
	})
	if missing := result.Target.missingVolumes(result.VolumesToRestore); len(missing) > 0 {
		return result, fmt.Errorf("%w: restore point %s lacks volume %s", inventory.ErrRefused, targetName, inventory.Joined(missing))
	}
	return result, nil
}

// findPoint returns the restore point with the given name, or nil if there is none. It accepts a restore point that lacks snapshots, but not one that
// is left over from an unfinished or rolled-back update.
func findPoint(all []Point, name string) *Point {
	if at := slices.IndexFunc(all, func(p Point) bool { return p.Name == name && !p.isLeftover }); at >= 0 {
		return &all[at]
	}
	return nil
}

// nextName returns the name for the next restore point. An App's restore points are named after its generation and version, and a stack's restore
// points are numbered.
func nextName(c PlannedApp, existing []Point) string {
	if i := newestInstance(c.Observed); !c.Want.App.IsService() && i != nil {
		name := updatePointName(i.Tags.App, i.Tags.Generation, i.Tags.Version)
		for n := 2; findPoint(existing, name) != nil; n++ { // a destroyed App of the same name may have used the name
			name = updatePointName(i.Tags.App, i.Tags.Generation, strings.TrimSuffix(fmt.Sprintf("%d-%s", n, i.Tags.Version), "-"))
		}
		return name
	}

	next := 0
	for _, p := range existing {
		if number, _, ok := parseUpdateName(p.Owner, p.Name); ok && !p.isLeftover {
			next = max(next, number+1)
		}
	}
	return updatePointName(c.Owner(), next, "")
}
