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
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// PageProber finds the pages of an App, and requests them from its instances.
type PageProber struct {
	incus Incus
	types traffic.Types
	dial  func(renderer.Target) page.Dial // nil if no page is requested
}

// Pages returns the prober for the engine's server.
func (e *Engine) Pages() PageProber {
	return PageProber{incus: e.Incus, types: e.Types, dial: e.PageDial}
}

// pagesToProbe returns the pages to request from an instance of an App, filled in with the earlier responses in known. i is nil if there is no
// instance.
func (p PageProber) pagesToProbe(a Planned, i *inventory.Instance, known page.Pages) page.Pages {
	settings := p.pageSettingsOf(a)
	if i != nil {
		settings.Ports = append(settings.Ports, health.ExposedPorts(i)...)
	}
	for _, working := range known.Working() {
		settings.Ports = append(settings.Ports, working.Port)
	}
	return settings.Pages(known)
}

// pageSettingsOf returns the App's page check settings, completed with the ports and the host name that its configuration and its reverse proxies
// use.
func (p PageProber) pageSettingsOf(a Planned) page.Settings {
	settings := a.Want.Page
	if settings.Mode == page.Off || p.dial == nil { // without dial, the prober can't connect to instances
		return page.Settings{Mode: page.Off}
	}

	settings.Proxy = a.Want.Proxy()
	settings.Named = a.Want.ConfiguredPorts() // the ports that the configuration exposes, or routes clients to
	for _, site := range p.sitesOf(a.Seen) {
		settings.Host = cmp.Or(settings.Host, site.Host)
		settings.Named.TCP = append(settings.Named.TCP, site.Port)
	}
	settings.Ports = slices.Clone(settings.Named.TCP)
	return settings
}

// withOpenPorts adds to pages the configured ports on which instance i listens. The new version must listen on these ports too.
func (p PageProber) withOpenPorts(ctx context.Context, a Planned, i *inventory.Instance, pages page.Pages) page.Pages {
	if !i.Running() {
		return pages
	}

	configured := p.pageSettingsOf(a).Named
	var open sockets.Ports
	if !pages.Cover(configured) { // a working page already proves that its port is open
		open, _ = sockets.Open(ctx, p.incus, i.Name) // the client may not be allowed to use SFTP
	}
	return pages.Requiring(configured, open)
}

// sitesOf returns the web sites under which the project's reverse proxies serve an App.
func (p PageProber) sitesOf(a inventory.App) (all []renderer.Site) {
	for _, raw := range a.Project.Instances {
		kind, _ := p.types.Get(raw.Config[app.KeyType]) // fails for instances that the provider doesn't manage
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

// probePages requests the pages from an instance and returns them with its responses. If the instance is not running, it returns pages unchanged.
func (p PageProber) probePages(ctx context.Context, i *inventory.Instance, pages page.Pages, timeout time.Duration) page.Pages {
	if len(pages) == 0 || !i.Running() {
		return pages
	}
	return page.ProbeAll(ctx, p.dial(health.TargetOf(i)), pages, timeout)
}

// BaselinePages returns the baseline of each App for a plan, keyed by the App's name. It probes the first instance of each App.
func (p PageProber) BaselinePages(ctx context.Context, apps ...Planned) map[string]page.Pages {
	found := make([]page.Pages, len(apps))
	var probes sync.WaitGroup
	for n, a := range apps {
		if i := a.Seen.First(); i != nil && !a.Want.Stopped {
			probes.Go(func() { found[n] = p.baselineForPlan(ctx, a, i, isPartlyDown(apps)) })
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
func (p PageProber) baselineForPlan(ctx context.Context, a Planned, i *inventory.Instance, partlyDown bool) page.Pages {
	timeout := retry.PagesTimeout
	hasResponded := func(one page.Page) bool { return one.Protocol != "" } // the protocol is detected by the first response
	if slices.ContainsFunc(recordedPages(i), hasResponded) {
		timeout = retry.KnownPagesTimeout
	}

	baseline := p.probeOldInstance(ctx, a, i, p.pagesToProbe(a, i, recordedPages(i)), partlyDown, timeout)
	return a.Want.FollowPorts(baseline, i) // if a port mapping changes, expect the page on the new port
}

// probeOldInstance returns the current responses and open ports of an instance of the old version. If part of its group is down, as after an
// interrupted update, a page may fail for that reason alone. It then returns the recorded responses, unless they require nothing of a new version.
func (p PageProber) probeOldInstance(ctx context.Context, a Planned, i *inventory.Instance, recorded page.Pages,
	partlyDown bool, timeout time.Duration,
) page.Pages {
	if partlyDown && recorded.HaveRequirements() {
		return recorded
	}

	probeCtx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	return p.withOpenPorts(ctx, a, i, p.probePages(probeCtx, i, recorded, page.BaselineTimeout))
}

// downBackends returns the names of the stacks and Apps behind a proxy that have been down at any point since the given time. While the proxy's old
// instance runs, it ignores backends that were already down before the update: a page that worked then doesn't depend on them.
func (p PageProber) downBackends(ctx context.Context, want plan.Request, seen inventory.App, since time.Time) []string {
	if want.Start.IsSandboxed { // a trial on a copy of the data can't reach any backend
		return []string{"all that is outside the sandbox"}
	}

	backends := seen.Project.OfApp(want.Backends()...)
	if old := seen.First(); old != nil && old.Running() {
		backends = slices.DeleteFunc(backends, func(raw incus.Instance) bool { return !raw.Running() })
	}
	now, err := inventory.ReadProject(ctx, p.incus, inventory.NoStates)
	if err != nil { // the next check tries again
		return nil
	}
	return now.DownWorkloads(backends, since)
}

// newPageProbeSettings returns the settings with which a health.Checker requests the App's pages.
func (p PageProber) newPageProbeSettings(want plan.Request, seen inventory.App) health.PageSettings {
	return health.PageSettings{
		Dial: p.dial, Files: p.incus, MinHealthy: want.Rollout.MinHealthyTime, Limit: want.Rollout.HealthyDeadline,
		Semaphore:    make(chan struct{}, 1), // a semaphore that allows one request at a time
		DownBackends: func(ctx context.Context, since time.Time) []string { return p.downBackends(ctx, want, seen, since) },
	}
}

// recordedPages returns the responses that an earlier apply has stored in the instance's tags.
func recordedPages(i *inventory.Instance) page.Pages { return page.Parse(i.Config[app.KeyPages]) }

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
