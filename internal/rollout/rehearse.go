package rollout

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Rehearses reports whether the rollout of a group begins with a rehearsal. A return and a major upgrade don't start on the present data, and
// after an interrupted update the downtime has already begun.
func Rehearses(apps ...Planned) bool {
	exists := func(a Planned) bool { return !a.Want.Prior.New }
	getsInstance := func(a Planned) bool { return a.Plan.Has(plan.Replace) || (a.Plan.Joint && a.Plan.Has(plan.Create)) }
	hasNoUse := func(a Planned) bool {
		isDown := slices.ContainsFunc(a.Plan.Tasks, func(t plan.Task) bool { return t.Current != nil && t.Current.Suspended })
		return a.Want.LeavesData() || a.Plan.RestorePoint != "" || a.Plan.Strategy == plan.MajorUpgrade || isDown
	}
	return apps[0].Want.Rollout.Rehearse && slices.ContainsFunc(apps, exists) && slices.ContainsFunc(apps, getsInstance) && !slices.ContainsFunc(apps, hasNoUse)
}

// rehearsal returns the requests with the images that the preparation has found; nil if the rollout is not to be rehearsed.
func (g *group) rehearsal() []plan.Request {
	var (
		apps  []Planned
		wants []plan.Request
	)
	for _, one := range g.runs {
		want := one.want
		want.Start.Listens = one.guessFor == 0
		if len(one.replicas) > 0 {
			want.Start.Pages = one.replicas[0].next.Pages
		}
		if one.image.Fingerprint != "" {
			want.Expected.Fingerprint = one.image.Fingerprint
		}
		for _, i := range one.seen.Instances() {
			want.Start.Tries = max(want.Start.Tries, plan.TriesAfter(i.Config[app.KeyRetried] != ""))
		}
		apps = append(apps, Planned{Want: one.want, Plan: one.plan})
		wants = append(wants, want)
	}
	if !Rehearses(apps...) {
		return nil
	}
	return wants
}
