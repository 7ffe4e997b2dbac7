package rollout

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A web application can be broken although its server still listens. The page check detects this: it sends an HTTP request to each port (a "page"),
// and compares the new version's responses with the old version's, the baseline. This file determines the baseline. pages_gate.go does the
// comparison, and pages_record.go stores the responses for the next update.
//
// A Planned has an App's desired state (Want), its state on the server (Seen) and its plan. A run is the rollout of one App, and a group is the
// runs that are applied together, such as those of a stack's services.

// pagesToProbe returns the pages to request from an instance of an App, filled in with the earlier responses in known. i is nil if there is no
// instance.
func (e *Engine) pagesToProbe(a Planned, i *inventory.Instance, known page.Pages) page.Pages {
	settings := e.pageSettingsOf(a)
	if i != nil {
		settings.Ports = append(settings.Ports, health.ExposedPorts(i)...)
	}
	for _, p := range known.Working() {
		settings.Ports = append(settings.Ports, p.Port)
	}
	return settings.Pages(known)
}

// pageSettingsOf returns the App's page check settings, completed with the ports and the host name that its configuration and its reverse proxies
// use.
func (e *Engine) pageSettingsOf(a Planned) page.Settings {
	settings := a.Want.Page
	if settings.Mode == page.Off || e.PageDial == nil { // without PageDial, the engine can't connect to instances
		return page.Settings{Mode: page.Off}
	}

	settings.Proxy = a.Want.Proxy()
	settings.Named = a.Want.ConfiguredPorts() // the ports that the configuration exposes, or routes clients to
	for _, site := range e.sitesOf(a.Seen) {
		settings.Host = cmp.Or(settings.Host, site.Host)
		settings.Named.TCP = append(settings.Named.TCP, site.Port)
	}
	settings.Ports = slices.Clone(settings.Named.TCP)
	return settings
}

// withOpenPorts adds to pages the configured ports on which instance i listens. The new version must listen on these ports too.
func (e *Engine) withOpenPorts(ctx context.Context, a Planned, i *inventory.Instance, pages page.Pages) page.Pages {
	if !i.Running() {
		return pages
	}

	configured := e.pageSettingsOf(a).Named
	var open sockets.Ports
	if !pages.Cover(configured) { // a working page already proves that its port is open
		open, _ = sockets.Open(ctx, e.Incus, i.Name) // the client may not be allowed to use SFTP
	}
	return pages.Requiring(configured, open)
}

// sitesOf returns the web sites under which the project's reverse proxies serve an App.
func (e *Engine) sitesOf(a inventory.App) (all []renderer.Site) {
	for _, raw := range a.Project.Instances {
		kind, _ := e.Types.Get(raw.Config[app.KeyType]) // fails for instances that the provider doesn't manage
		proxy, isProxy := kind.(renderer.Proxy)
		if !isProxy {
			continue
		}
		// The binding holds the settings from which the proxy's configuration is generated.
		if bound, err := renderer.ParseBinding(kind.Type(), raw.Config[app.KeyBinding]); err == nil {
			all = append(all, proxy.Sites(bound, a.Name)...)
		}
	}
	return all
}

// recordedPages returns the responses that an earlier apply has stored in the instance's tags.
func recordedPages(i *inventory.Instance) page.Pages { return page.Parse(i.Config[app.KeyPages]) }

// probePages requests the pages from an instance and returns them with its responses. If the instance is not running, it returns pages unchanged.
func (e *Engine) probePages(ctx context.Context, i *inventory.Instance, pages page.Pages, timeout time.Duration) page.Pages {
	if len(pages) == 0 || !i.Running() {
		return pages
	}
	return page.ProbeAll(ctx, e.PageDial(health.TargetOf(i)), pages, timeout)
}

// BaselinePages returns the baseline of each App for a plan, keyed by the App's name. It probes the first instance of each App.
func (e *Engine) BaselinePages(ctx context.Context, apps ...Planned) map[string]page.Pages {
	found := make([]page.Pages, len(apps))
	var probes sync.WaitGroup
	for n, a := range apps {
		if i := a.Seen.First(); i != nil && !a.Want.Stopped {
			probes.Go(func() { found[n] = e.baselineForPlan(ctx, a, i, isPartlyDown(apps)) })
		}
	}
	probes.Wait()

	all := map[string]page.Pages{}
	for n, a := range apps {
		all[a.Want.App.Name] = found[n]
	}
	return all
}

// baselineForPlan returns the baseline of one App. If an earlier response is recorded, it uses a shorter timeout, so that a slow page doesn't delay
// the plan.
func (e *Engine) baselineForPlan(ctx context.Context, a Planned, i *inventory.Instance, partlyDown bool) page.Pages {
	timeout := retry.PagesTimeout
	hasResponded := func(p page.Page) bool { return p.Protocol != "" } // the protocol is detected by the first response
	if slices.ContainsFunc(recordedPages(i), hasResponded) {
		timeout = retry.KnownPagesTimeout
	}

	baseline := e.probeOldInstance(ctx, a, i, e.pagesToProbe(a, i, recordedPages(i)), partlyDown, timeout)
	return a.Want.FollowPorts(baseline, i) // if a port mapping changes, expect the page on the new port
}

// probeOldInstance returns the current responses and open ports of an instance of the old version. If part of its group is down, as after an
// interrupted update, a page may fail for that reason alone. It then returns the recorded responses, unless they require nothing of a new version.
func (e *Engine) probeOldInstance(ctx context.Context, a Planned, i *inventory.Instance, recorded page.Pages,
	partlyDown bool, timeout time.Duration,
) page.Pages {
	if partlyDown && recorded.HaveRequirements() {
		return recorded
	}

	probeCtx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	return e.withOpenPorts(ctx, a, i, e.probePages(probeCtx, i, recorded, page.BaselineTimeout))
}

// isPartlyDown reports whether an earlier apply has stopped an instance that will run after the update.
func isPartlyDown(apps []Planned) bool {
	isDown := func(t plan.Task) bool {
		return t.Current != nil && !t.Current.Running() && (t.Action == plan.Start || t.Action == plan.Replace)
	}
	return slices.ContainsFunc(apps, func(a Planned) bool {
		stoppedByApply := a.Seen.WasInterrupted() || a.Seen.Halted()
		isFinishedJob := a.Want.Ended // its program was allowed to exit, so its instances stay stopped
		return stoppedByApply && !isFinishedJob && slices.ContainsFunc(a.Plan.Tasks, isDown)
	})
}

func (r *run) asPlanned() Planned { return Planned{Want: r.want, Seen: r.seen, Plan: r.plan} }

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
			probes.Go(func() { rep.next.BaselinePages = r.baselineOf(ctx, rep, isPartlyDown(apps)) })
		}
	}
	probes.Wait()
	return nil
}

// baselineOf returns the baseline for a replica, and records it on the old instance. It warns about pages that used to work but are already broken
// before the update.
func (r *run) baselineOf(ctx context.Context, rep *replica, partlyDown bool) page.Pages {
	old := rep.Current
	switch {
	case rep.Action == plan.Remove, rep.Action == plan.Skip, r.want.Stopped:
		return nil
	case old == nil:
		return r.inheritedBaseline(rep)
	}

	pages := r.engine.pagesToProbe(r.asPlanned(), old, recordedPages(old)).WithRetry() // also request the pages that denied access last time
	baseline := r.engine.probeOldInstance(ctx, r.asPlanned(), old, pages, partlyDown, retry.ReadBackTimeout)
	for _, p := range baseline.Broken() {
		if recordedPages(old).OnPort(p.Port).Works() {
			r.warn(health.NoPageTitle, "the %s of %s %s before the update, so it can't judge the new version. Look at it yourself.",
				p, old.Name, p.ResponseText())
		}
	}

	// Record the baseline for the next apply, which would find the instance stopped if this apply is killed.
	if baseline.Text() != old.Config[app.KeyPages] {
		_ = r.instances.Tag(ctx, old.Name, old.Description, map[string]string{app.KeyPages: baseline.Text()}) // this apply doesn't need the tag
	}
	return r.want.FollowPorts(baseline, old)
}

// inheritedBaseline returns the baseline for a replica that has no old instance. In a sandbox, the request supplies the baseline. Otherwise it comes
// from the build that last ran on the replica's data.
//
// There is no baseline if all Apps start the same builds on their data again. That happens when a lost server is rebuilt one stack at a time, and a
// page may then depend on a stack that is not back yet.
func (r *run) inheritedBaseline(rep *replica) page.Pages {
	if given := r.want.Start.Pages; given != nil && rep == r.replicas[0] {
		return r.engine.pagesToProbe(r.asPlanned(), nil, given)
	}

	if !slices.ContainsFunc(r.group.newInstances(), func(n newInstance) bool { return n.run.changesBuild(n.rep) }) {
		return nil
	}
	return r.engine.pagesToProbe(r.asPlanned(), nil, page.Parse(r.want.LastRan[rep.Replica.Key].Pages))
}
