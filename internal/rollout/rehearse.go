package rollout

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// Rehearses reports whether the rollout of a group begins with a rehearsal. A return and a major upgrade don't start on the present data, and
// after an interrupted update the downtime has already begun.
func Rehearses(apps ...Planned) bool {
	some := func(is func(Planned) bool) bool { return slices.ContainsFunc(apps, is) }
	return apps[0].Want.Rollout.Rehearse &&
		some(func(a Planned) bool { return !a.Want.Prior.New }) &&
		some(func(a Planned) bool { return a.Plan.Has(plan.Replace) || (a.Plan.Joint && a.Plan.Has(plan.Create)) }) &&
		!some(func(a Planned) bool {
			return a.Want.Alone || a.Plan.RestorePoint != "" || a.Plan.Strategy == plan.MajorUpgrade ||
				slices.ContainsFunc(a.Plan.Tasks, func(t plan.Task) bool { return t.Current != nil && t.Current.Suspended })
		})
}

// rehearse gives the images that prepare has found to Engine.Rehearse. It is the last stage before anything is created or stopped.
func rehearse(lead *run, ctx context.Context) error {
	var (
		apps  []Planned
		wants []plan.Request
	)
	for _, r := range lead.group.runs {
		want := r.want
		want.Start.Listens = r.guessFor == 0
		if r.image.Fingerprint != "" {
			want.Expected.Fingerprint = r.image.Fingerprint
		}
		for _, i := range r.seen.Instances() {
			want.Start.Tries = max(want.Start.Tries, plan.TriesAfter(i.Config[app.KeyRetried] != ""))
		}
		apps, wants = append(apps, Planned{Want: r.want, Plan: r.plan}), append(wants, want)
	}
	if !Rehearses(apps...) {
		return nil
	}
	warnings, err := lead.Rehearse(ctx, lead.Engine, wants)
	for _, w := range warnings {
		lead.add(w)
	}
	for _, r := range lead.group.runs {
		r.begun = err == nil
	}
	return err
}
