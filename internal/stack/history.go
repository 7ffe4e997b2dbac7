package stack

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// This file chooses the builds of the services that start on data which has outlived their instances.

// Workload returns the services as package rollout records them.
func (all Services) Workload(stack string) rollout.Workload {
	w := rollout.Workload{Name: stack, IsStack: true, SharesNetwork: all.Layout().IsShared(stack)}
	w.ImageOf = func(i *inventory.Instance) string { return cmp.Or(all[i.Tags.App], &Service{}).Image }
	for _, s := range all.Sorted() {
		w.Apps = append(w.Apps, s.Seen)
	}
	return w
}

// readPast sets w.past.
func (w *Work) readPast(ctx context.Context, pools []string) error {
	workload := w.now.Workload(w.Input.Name)
	workload.Pools = pools
	names, err := w.formerApps(ctx, pools)
	if err != nil {
		return err
	}
	for _, s := range w.change.Services {
		names = append(names, s.Want.App.Name)
	}
	for _, name := range names {
		workload.Apps = append(workload.Apps, inventory.App{Name: name})
	}

	w.past, err = w.engine.ReadPast(ctx, workload)
	if err != nil {
		return err
	}
	return w.readOutside(ctx, workload)
}

// readOutside sets w.outside, and gives w.past the later one of the two histories.
func (w *Work) readOutside(ctx context.Context, workload rollout.Workload) error {
	hasVolumes := slices.ContainsFunc(w.change.Services, func(s ServiceChange) bool { return len(s.Want.App.Volumes) > 0 })
	if w.RestoresBackup && hasVolumes && len(w.past.Volumes) == 0 { // the backup decides on the builds
		return nil
	}
	hasData, err := w.hasDataOutside(ctx)
	if err != nil || !hasData {
		return err
	}

	outside, err := w.engine.ReadOutside(ctx, workload)
	w.outside = &outside
	w.past.History = workload.After(volume.NewestHistory(w.past.Volumes).OrNewer(outside.History))
	return err
}

// formerApps returns the services of a destroyed stack whose replicas have left volumes. Those have the name of their App, but not of their stack.
func (w *Work) formerApps(ctx context.Context, pools []string) (names []string, err error) {
	if !w.now.Empty() {
		return nil, nil
	}
	left, err := w.engine.Volumes(pools).Where(ctx, nil, volume.NamesOf(w.Input.Name), func(v volume.Stored) bool {
		return slices.ContainsFunc(plan.ParseHistory(v.Config).Builds, func(b plan.Build) bool {
			return b.Service != "" && v.Config[app.KeyApp] == w.Input.Name+"-"+compose.VolumeKey(b.Service)
		})
	})
	for _, v := range left {
		names = append(names, v.Config[app.KeyApp])
	}
	return names, err
}

// hasDataOutside reports whether a service can write to anything but the volumes of the stack.
func (w *Work) hasDataOutside(ctx context.Context) (bool, error) {
	writes := func(s ServiceChange) bool { return follow.WritesOutside(s.Want.App) || w.change.joinsOtherStacks(s) }
	if slices.ContainsFunc(w.change.Services, writes) {
		return true, nil
	}
	return follow.ProfilesHoldData(ctx, w.engine, w.Profiles)
}

// inherit sets w.kept and w.Held. The services of one image get the same build.
func (w *Work) inherit(ctx context.Context) error {
	w.kept = map[string]string{}
	if len(w.past.Volumes) == 0 && w.outside == nil {
		return nil
	}

	for _, s := range w.change.Services {
		name := s.Want.App.Image
		last, tried, known := w.past.History.Before(s.Name, name)
		_, promoted := w.past.History.For(s.Name, name)

		exists := s.before != nil && promoted
		pinned := exists || s.Want.Expected.Digest != "" || s.Want.Expected.Fingerprint != ""
		if !known || pinned || w.change.restores() || w.kept[name] != "" {
			continue
		}
		if last.Image != name && !follow.WritesOutside(s.Want.App) { // checkVersion has the rules for the data in volumes
			continue
		}

		h := follow.Heir{Last: last, Tried: tried, SameName: last.Image == name, Follows: w.FollowTags, Written: w.Overrides[s.Name].Version}
		h.Read(ctx, w.engine, Kind, name)
		choice := h.Choose()
		where := fmt.Sprintf(". In a stack, `version` is in overrides[%q]", s.Name)
		if choice.Refusal != "" {
			return fmt.Errorf("service %q: %w: %s%s", s.Name, inventory.ErrRefused, choice.Refusal, where+w.howToForget())
		}

		w.kept[name] = choice.Digest
		if choice.Held == follow.AwaitsRunningBuild {
			where = ""
		}
		if choice.Held != "" {
			held := h.Warning(name, choice.Held+where)
			w.Held = append(w.Held, held)
			w.Warnings.Add(held)
		}
	}
	return nil
}

func (w *Work) howToForget() string {
	if w.outside == nil || w.outside.Project == "" {
		return ""
	}
	return ". If its data outside volumes is gone, run " + w.outside.HowToForget()
}

// digestOf returns the build that a service gets; empty for the one to which its tag refers.
func (w *Work) digestOf(s ServiceChange) string {
	return cmp.Or(s.Want.Expected.Digest, w.kept[s.Want.App.Image])
}

// lastRan returns plan.Request.LastRan.
func (w *Work) lastRan(s ServiceChange, want plan.Request) map[string]plan.Build {
	last, known := w.past.History.For(s.Name, want.App.Image)
	if !known {
		return nil
	}
	all := map[string]plan.Build{}
	for _, r := range want.ReplicaList() {
		all[r.Key] = last
	}
	return all
}

// readTarget sets w.returns: the build of each App in the restore point that the stack returns to.
func (w *Work) readTarget(ctx context.Context) error {
	w.returns = map[string]string{}
	if !w.change.restores() || len(w.now) == 0 {
		return nil
	}

	var apps []string
	for _, s := range w.now.Sorted() {
		apps = append(apps, s.Seen.Name)
	}
	points, err := w.engine.RestorePoints(ctx, w.Input.Name, apps...)
	for _, p := range points {
		for _, s := range w.change.Services {
			if then, _ := p.App(s.Want.App.Name); p.Name == w.RestorePoint && then.Image == s.Want.App.Image {
				w.returns[then.Name] = then.Digest
			}
		}
	}
	return err
}

// wayBack continues the refusal of an image with the latest restore point that has its data; empty for none.
func (w *Work) wayBack(ctx context.Context, s ServiceChange) string {
	now := w.now[s.Want.App.Name]
	if now == nil || !w.facts[s.Name].Precedes(now.Facts.Database) {
		return ""
	}

	points, _ := w.engine.RestorePoints(ctx, w.Input.Name, now.Seen.Name) // the refusal holds without them
	for _, p := range points {
		if then, _ := p.App(now.Seen.Name); then.Image == s.Want.App.Image {
			return fmt.Sprintf(". Or return to the data from %s: set restore_point = %q", p.When(), p.Name)
		}
	}
	return ""
}
