package rollout

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A web application can be broken although its server still listens. The page check detects this: it sends an HTTP request to each port (a "page"),
// and compares the new version's responses with the old version's, the baseline. This file determines the baseline. pages_gate.go does the
// comparison, and pages_record.go stores the responses for the next update.

// pageCheck is the page check of one App during a rollout.
type pageCheck struct {
	*run
	prober PageProber
}

func pageCheckOf(r *run) pageCheck { return pageCheck{run: r, prober: r.engine.Pages()} }

// takeBaselines sets the baseline of each replica in the group, while the old version still runs.
func takeBaselines(g *group, ctx context.Context) error {
	if len(g.newInstances()) == 0 {
		return nil
	}

	var apps []Planned
	var timeout time.Duration // the longest deadline in the group, because a page may wait for another service's migration
	for _, r := range g.runs {
		apps = append(apps, r.asPlanned())
		timeout = max(timeout, r.want.Rollout.HealthyDeadline)
	}

	var probes sync.WaitGroup
	for _, r := range g.runs {
		r.checker.PageCheck.Limit = timeout                                   // how long a page may keep failing
		r.checker.PageCheck.Semaphore = g.first().checker.PageCheck.Semaphore // one semaphore, so that the group probes one page at a time
		for _, rep := range r.replicas {
			probes.Go(func() { rep.next.BaselinePages = pageCheckOf(r).baselineOf(ctx, rep, isPartlyDown(apps)) })
		}
	}
	probes.Wait()
	return nil
}

// baselineOf returns the baseline for a replica, and records it on the old instance. It warns about pages that used to work but are already broken
// before the update.
func (c pageCheck) baselineOf(ctx context.Context, rep *replica, partlyDown bool) page.Pages {
	old := rep.Current
	switch {
	case rep.Action == plan.Remove, rep.Action == plan.Skip, c.want.Stopped:
		return nil
	case old == nil:
		return c.inheritedBaseline(rep)
	}

	pages := c.prober.pagesToProbe(c.asPlanned(), old, recordedPages(old)).WithRetry() // also request the pages that denied access last time
	baseline := c.prober.probeOldInstance(ctx, c.asPlanned(), old, pages, partlyDown, retry.ReadBackTimeout)
	for _, p := range baseline.Broken() {
		if recordedPages(old).OnPort(p.Port).Works() {
			c.warn(health.NoPageTitle, "the %s of %s %s before the update, so it can't judge the new version. Look at it yourself.",
				p, old.Name, p.ResponseText())
		}
	}

	// Record the baseline for the next apply, which would find the instance stopped if this apply is killed.
	if baseline.Text() != old.Config[app.KeyPages] {
		_ = c.instances.Tag(ctx, old.Name, old.Description, map[string]string{app.KeyPages: baseline.Text()}) // this apply doesn't need the tag
	}
	return c.want.FollowPorts(baseline, old)
}

// inheritedBaseline returns the baseline for a replica that has no old instance. In a sandbox, the request supplies the baseline. Otherwise it comes
// from the build that last ran on the replica's data.
//
// There is no baseline if all Apps start the same builds on their data again. That happens when a lost server is rebuilt one stack at a time, and a
// page may then depend on a stack that is not back yet.
func (c pageCheck) inheritedBaseline(rep *replica) page.Pages {
	if given := c.want.Start.Pages; given != nil && rep == c.replicas[0] {
		return c.prober.pagesToProbe(c.asPlanned(), nil, given)
	}

	if !slices.ContainsFunc(c.group.newInstances(), func(n newInstance) bool { return n.run.changesBuild(n.rep) }) {
		return nil
	}
	return c.prober.pagesToProbe(c.asPlanned(), nil, page.Parse(c.want.LastRan[rep.Replica.Key].Pages))
}
