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

// PlannedApp is an App with its planned change.
type PlannedApp struct {
	Want    plan.Request
	Plan    plan.Plan
	Seen    inventory.App // just read from the server
	Volumes *volume.Store
}

// Owner returns the App or the stack whose restore points have the App's data.
func (c PlannedApp) Owner() string { return cmp.Or(c.Want.App.Owner, c.Want.App.Name) }

// appOf describes an old instance. Its hash tells which configuration has the name of its image.
func (c PlannedApp) appOf(i *inventory.Instance) App {
	switch now := c.Plan.Rendered[i.Tags.Replica]; {
	case now.Previous != nil && i.Tags.Spec == now.Previous.Cold:
		return appOf(i, now.Previous.Image)
	case i.Tags.Spec == now.Cold:
		return appOf(i, c.Want.App.Image)
	}
	return appOf(i, "")
}

// newest returns the active instance with the highest generation; nil for none.
func newest(a inventory.App) *inventory.Instance {
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && i.Tags.Generation == a.NewestGeneration() {
			return i
		}
	}
	return nil
}

func configured(v Volume, a renderer.App, want renderer.Volume) Volume {
	v.Existing, v.Shared = want.Existing != "", want.Shared
	v.external, v.file = v.Existing && a.IsService(), want.IsFile()
	v.adopted = want.Common != nil && want.Common.Folder != ""
	return v
}

// volumesBefore returns the volumes that the App had in its previous configuration.
func (c PlannedApp) volumesBefore() []Volume {
	if c.Want.Prior.Config == nil {
		return nil
	}
	return volumesOf(c.Seen, c.Want.Prior.Config.App)
}

// volumesOf returns the configured volumes that the active instances of an App have.
func volumesOf(a inventory.App, wanted renderer.App) []Volume {
	var all []Volume
	for _, key := range a.Keys() {
		for _, v := range wanted.Volumes {
			if i := a.Replicas[key].Active; i != nil && i.Mounts[v.Name].Volume != "" {
				all = append(all, configured(mounted(i, v.Name), wanted, v))
			}
		}
	}
	return all
}

// volumesAfter returns the volumes that the App and the upstreams that it owns use after the change, where they are now. Some may not exist
// yet. It also returns those upstreams.
func (s *Store) volumesAfter(ctx context.Context, c PlannedApp) (all []Volume, upstreams []inventory.App, err error) {
	for _, t := range c.Plan.Tasks {
		if t.Action == plan.Skip || t.Action == plan.Remove {
			continue
		}
		set := c.Volumes.OfTask(c.Seen, t, t.Replica.Node)
		for _, v := range set.All() {
			one := Volume{App: c.Want.App.Name, Name: v.Name, Pool: v.Pool}
			if set.Current != nil && set.Current.Mounts[v.Want.Name].Volume == v.Name {
				one = mounted(set.Current, v.Want.Name)
			}
			all = append(all, configured(one, c.Want.App, v.Want))
		}
	}
	for _, name := range c.Want.App.Owned() {
		a, err := s.readApp(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		all, upstreams = append(all, volumesOf(a, renderer.App{AppSpec: renderer.AppSpec{Volumes: c.dataOf(a)}})...), append(upstreams, a)
	}
	return all, upstreams, nil
}

// dataOf returns the argument volumes of an upstream. If its configuration is unknown, all its writable custom volumes count.
func (c PlannedApp) dataOf(upstream inventory.App) []renderer.Volume {
	if want, known := c.Want.Others.Upstreams[upstream.Name]; known {
		return want.App.Volumes
	}
	var all []renderer.Volume
	if i := newest(upstream); i != nil {
		for _, device := range slices.Sorted(maps.Keys(i.Mounts)) {
			if app.IsTrue(i.OwnDevices[device]["readonly"]) {
				continue
			}
			v := renderer.Volume{Name: device}
			if !strings.HasPrefix(i.Mounts[device].Volume, upstream.Name+"-") {
				v.Existing = i.Mounts[device].Volume
			}
			all = append(all, v)
		}
	}
	return all
}

// Rollout describes the restore points and the restores of a joint rollout.
type Rollout struct {
	Point     Point           // the restore point to take; see Point.Leaves
	Upstreams []inventory.App // the Apps outside the rollout that must stop for it
	Target    *Point          // the restore point to return to; nil for none
	Restores  []Volume        // the volumes that return to Target
	Found     []Volume        // the volumes of Point that existed before this apply, unlike those that it has imported
	Creates   bool            // no App has an instance yet
	Outside   []string        // the volumes that the restore point leaves out
}

// Without returns the Rollout of Apps that can't touch data. Its restore point has no volume, and is never taken.
func Without(owner string) Rollout {
	return Rollout{Point: Point{Name: owner + "-none", Owner: owner, Joint: true}}
}

// Prepare reads what a joint rollout of the given Apps needs. It changes nothing.
func (s *Store) Prepare(ctx context.Context, changes []PlannedApp) (Rollout, error) {
	r := Rollout{Point: Point{Owner: changes[0].Owner(), Joint: true, Reason: SameImage}}
	var (
		after, before []Volume
		apps          []inventory.App
		target        string
	)
	for _, c := range changes {
		volumes, upstreams, err := s.volumesAfter(ctx, c)
		if err != nil {
			return r, err
		}
		after, before = withVolumes(after, volumes), append(before, c.volumesBefore()...)
		apps = append(apps, c.Seen)
		r.Upstreams = append(r.Upstreams, upstreams...)
		target = cmp.Or(target, c.Plan.RestorePoint)
		if i := newest(c.Seen); i != nil {
			r.Point.Apps = append(r.Point.Apps, c.appOf(i))
		}
		r.Point.Adds = r.Point.Adds || (c.Want.App.IsService() && c.Plan.Has(plan.Create))
	}
	for _, a := range r.Upstreams {
		if i := newest(a); i != nil {
			r.Point.Apps = append(r.Point.Apps, App{Name: a.Name, Generation: i.Tags.Generation, Version: i.Tags.Version, Upstream: true})
		}
	}
	r.Creates = len(r.Point.Apps) == 0
	list := s.newListing()
	for _, v := range withVolumes(slices.Clone(after), before) {
		have, err := list.find(ctx, v)
		if err != nil {
			return r, err
		}
		switch {
		case have == nil:
		case v.isOutside(have, slices.Concat(apps, r.Upstreams)):
			r.Outside = append(r.Outside, v.Name)
		default:
			v.Node = have.Node
			r.Point.Volumes = append(r.Point.Volumes, v)
			if have.Config[app.KeyRun] != s.Volumes.Run {
				r.Found = append(r.Found, v)
			}
		}
	}
	all, err := s.read(ctx, r.Point.Owner, r.Point.Volumes)
	if err != nil {
		return r, err
	}
	r.Point.Name = nextName(changes[0], all)
	if target == "" {
		return r, nil
	}
	r.Point.Reason = Return
	r.Target = named(all, target)
	if r.Target == nil {
		return r, fmt.Errorf("restore point %q does not exist", target)
	}
	r.Restores = slices.DeleteFunc(slices.Clone(r.Point.Volumes), func(v Volume) bool { return !slices.ContainsFunc(after, v.is) || r.Target.spares(v) })
	if missing := r.Target.lacks(r.Restores); len(missing) > 0 {
		return r, fmt.Errorf("%w: restore point %s lacks volume %s", inventory.ErrRefused, target, inventory.Joined(missing))
	}
	return r, nil
}

// named returns the restore point with a name, even an incomplete one; nil for none.
func named(all []Point, name string) *Point {
	if at := slices.IndexFunc(all, func(p Point) bool { return p.Name == name && !p.leftover }); at >= 0 {
		return &all[at]
	}
	return nil
}

// nextName returns the name of a new restore point. That of an App has its generation and version, and those of a stack are numbered.
func nextName(c PlannedApp, existing []Point) string {
	if i := newest(c.Seen); !c.Want.App.IsService() && i != nil {
		name := nameOf(i.Tags.App, i.Tags.Generation, i.Tags.Version)
		for n := 2; named(existing, name) != nil; n++ { // a destroyed App of the same name has taken it
			name = nameOf(i.Tags.App, i.Tags.Generation, strings.TrimSuffix(fmt.Sprintf("%d-%s", n, i.Tags.Version), "-"))
		}
		return name
	}
	next := 0
	for _, p := range existing {
		if number, _, ok := parseName(p.Owner, p.Name); ok && !p.leftover {
			next = max(next, number+1)
		}
	}
	return nameOf(c.Owner(), next, "")
}
