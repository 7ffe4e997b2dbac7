package rollout

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// A rehearsal tries the new version on a copy of the data, in a sandbox, before the real update causes any downtime. This file decides whether a
// rollout is rehearsed, and builds the requests for the rehearsal. The caller runs it in Hooks.Prepared.

// Rehearses reports whether the rollout of a group begins with a rehearsal. The user must have asked for one, the group must already exist, and an
// App must get a new instance.
//
// A rehearsal is pointless if the update can't touch data, or if the new version doesn't start on the current data, as with a restore or a major
// upgrade. It is also skipped after an interrupted update, whose downtime has already begun.
func Rehearses(apps ...Planned) bool {
	exists := func(a Planned) bool { return !a.Want.Prior.New }
	// An added replica counts only in a joint rollout, in which the new instances of all Apps start together.
	getsInstance := func(a Planned) bool { return a.Plan.Has(plan.Replace) || (a.Plan.Joint && a.Plan.Has(plan.Create)) }
	isPointless := func(a Planned) bool {
		// An instance is suspended if an update has stopped it for its replacement.
		wasInterrupted := slices.ContainsFunc(a.Plan.Tasks, func(t plan.Task) bool { return t.Current != nil && t.Current.Suspended })
		touchesNoData := a.Want.LeavesData()
		return touchesNoData || a.Plan.RestorePoint != "" || a.Plan.Strategy == plan.MajorUpgrade || wasInterrupted
	}

	anyApp := func(test func(Planned) bool) bool { return slices.ContainsFunc(apps, test) }
	return apps[0].Want.Rollout.Rehearse && anyApp(exists) && anyApp(getsInstance) && !anyApp(isPointless)
}

// rehearsal returns the requests to rehearse, or nil if the rollout has no rehearsal. The requests include what the preparation has found, such as
// the images and the old version's HTTP responses, so that the rehearsal matches the real rollout.
func (g *group) rehearsal() []plan.Request {
	var (
		apps  []Planned
		wants []plan.Request
	)
	for _, r := range g.runs {
		want := r.want
		// Without a health check, the gate checks a guessed port. guessFor is 0 if that port is known to be right, so the instance must listen on it.
		want.Start.Listens = r.guessFor == 0
		if len(r.replicas) > 0 {
			want.Start.Pages = r.replicas[0].next.BaselinePages
		}
		if r.image.Fingerprint != "" {
			want.Expected.Fingerprint = r.image.Fingerprint
		}
		for _, i := range r.seen.Instances() {
			neededRetry := i.Config[app.KeyRetried] != "" // it exited before it became healthy
			want.Start.Tries = max(want.Start.Tries, plan.TriesAfter(neededRetry))
		}

		apps = append(apps, r.asPlanned())
		wants = append(wants, want)
	}

	if !Rehearses(apps...) {
		return nil
	}
	return wants
}
