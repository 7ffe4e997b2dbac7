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

// This file finds the yardstick of the page check. pages_gate.go holds the new version against it, and pages_record.go records the next one.

// pagesOf returns what to ask an instance of an App, with the answers in known. i is nil if there is no instance.
func (e *Engine) pagesOf(a Planned, i *inventory.Instance, known page.Pages) page.Pages {
	settings := e.pageSettingsOf(a)
	if i != nil {
		settings.Ports = append(settings.Ports, health.ExposedPorts(i)...)
	}
	for _, p := range known.Working() {
		settings.Ports = append(settings.Ports, p.Port)
	}
	return settings.Pages(known)
}

func (e *Engine) pageSettingsOf(a Planned) page.Settings {
	settings := a.Want.Page
	if settings.Mode == page.Off || e.PageDial == nil {
		return page.Settings{Mode: page.Off}
	}

	settings.Proxy = a.Want.Proxy()
	settings.Named = a.Want.NamedPorts()
	for _, site := range e.sitesOf(a.Seen) {
		settings.Host = cmp.Or(settings.Host, site.Host)
		settings.Named.TCP = append(settings.Named.TCP, site.Port)
	}
	settings.Ports = slices.Clone(settings.Named.TCP)
	return settings
}

// withOpenPorts notes the ports on which an instance listens, and which its successor must open too.
func (e *Engine) withOpenPorts(ctx context.Context, a Planned, i *inventory.Instance, pages page.Pages) page.Pages {
	if !i.Running() {
		return pages
	}

	named := e.pageSettingsOf(a).Named
	var open sockets.Ports
	if !pages.Cover(named) {
		open, _ = sockets.Open(ctx, e.Incus, i.Name) // the client may not be allowed to use SFTP
	}
	return pages.Requiring(named, open)
}

// sitesOf returns the sites under which proxies serve an App.
func (e *Engine) sitesOf(a inventory.App) (all []renderer.Site) {
	for _, raw := range a.Project.Instances {
		kind, _ := e.Types.Get(raw.Config[app.KeyType]) // it may not be ours
		proxy, isProxy := kind.(renderer.Proxy)
		if !isProxy {
			continue
		}
		if bound, err := renderer.ParseBinding(kind.Type(), raw.Config[app.KeyBinding]); err == nil {
			all = append(all, proxy.Sites(bound, a.Name)...)
		}
	}
	return all
}

func recordedPages(i *inventory.Instance) page.Pages { return page.Parse(i.Config[app.KeyPages]) }

func (e *Engine) survey(ctx context.Context, i *inventory.Instance, pages page.Pages, limit time.Duration) page.Pages {
	if len(pages) == 0 || !i.Running() {
		return pages
	}
	return page.ProbeAll(ctx, e.PageDial(health.TargetOf(i)), pages, limit)
}

// BaselinePages returns the pages that each App has before an update, by its name.
func (e *Engine) BaselinePages(ctx context.Context, apps ...Planned) map[string]page.Pages {
	found := make([]page.Pages, len(apps))
	var surveys sync.WaitGroup
	for n, a := range apps {
		if i := a.Seen.First(); i != nil && !a.Want.Stopped {
			surveys.Go(func() { found[n] = e.foreseePagesOf(ctx, a, i, isPartlyDown(apps)) })
		}
	}
	surveys.Wait()

	all := map[string]page.Pages{}
	for n, a := range apps {
		all[a.Want.App.Name] = found[n]
	}
	return all
}

// foreseePagesOf doesn't wait for a slow page if an answer is recorded.
func (e *Engine) foreseePagesOf(ctx context.Context, a Planned, i *inventory.Instance, partlyDown bool) page.Pages {
	limit := retry.PagesTimeout
	if slices.ContainsFunc(recordedPages(i), func(p page.Page) bool { return p.Protocol != "" }) {
		limit = retry.KnownPagesTimeout
	}

	return a.Want.FollowPorts(e.oldPages(ctx, a, i, e.pagesOf(a, i, recordedPages(i)), partlyDown, limit), i)
}

// oldPages asks the instance of an old version. If a part of its group is down, as after an interrupted update, the recorded answers count.
func (e *Engine) oldPages(ctx context.Context, a Planned, i *inventory.Instance, recorded page.Pages, partlyDown bool, limit time.Duration) page.Pages {
	if partlyDown && recorded.HaveRequirements() {
		return recorded
	}

	asking, stop := context.WithTimeout(ctx, limit)
	defer stop()
	return e.withOpenPorts(ctx, a, i, e.survey(asking, i, recorded, page.SurveyLimit))
}

// isPartlyDown reports whether an earlier apply has stopped an instance that will run after the update.
func isPartlyDown(apps []Planned) bool {
	isDown := func(t plan.Task) bool {
		return t.Current != nil && !t.Current.Running() && (t.Action == plan.Start || t.Action == plan.Replace)
	}
	return slices.ContainsFunc(apps, func(a Planned) bool {
		byApply := a.Seen.WasInterrupted() || a.Seen.Halted()
		return byApply && !a.Want.Ended && slices.ContainsFunc(a.Plan.Tasks, isDown)
	})
}

func (r *run) planned() Planned { return Planned{Want: r.want, Seen: r.seen, Plan: r.plan} }

// surveyPages gives each replica of a group its yardstick, while the old version still runs.
func surveyPages(lead *run, ctx context.Context) error {
	g := lead.group
	if len(g.newcomers()) == 0 {
		return nil
	}

	var apps []Planned
	var limit time.Duration // a page may wait for the migration of another service
	for _, r := range g.runs {
		apps = append(apps, r.planned())
		limit = max(limit, r.want.Rollout.HealthyDeadline)
	}

	var surveys sync.WaitGroup
	for _, r := range g.runs {
		r.checker.Visitor.Limit = limit
		r.checker.Visitor.Turn = lead.checker.Visitor.Turn
		for _, rep := range r.replicas {
			surveys.Go(func() { rep.next.Pages = r.yardstickOf(ctx, rep, isPartlyDown(apps)) })
		}
	}
	surveys.Wait()
	return nil
}

func (r *run) yardstickOf(ctx context.Context, rep *replica, partlyDown bool) page.Pages {
	old := rep.Current
	switch {
	case rep.Action == plan.Remove, rep.Action == plan.Skip, r.want.Stopped:
		return nil
	case old == nil:
		return r.inheritedPages(rep)
	}

	found := r.oldPages(ctx, r.planned(), old, r.pagesOf(r.planned(), old, recordedPages(old)).WithRetry(), partlyDown, retry.ReadBackTimeout)
	for _, p := range found.Broken() {
		if recordedPages(old).On(p.Port).Works() {
			r.warn(health.NoPageTitle, "the %s of %s %s before the update, so it can't judge the new version. Look at it yourself.",
				p, old.Name, p.ResponseText())
		}
	}

	if found.Text() != old.Config[app.KeyPages] { // after a kill, the next apply finds the instance stopped
		_ = r.instances.Tag(ctx, old.Name, old.Description, map[string]string{app.KeyPages: found.Text()}) // this apply doesn't need it
	}
	return r.want.FollowPorts(found, old)
}

// inheritedPages returns the yardstick of a replica without an instance. If the same builds start on their data again, there is none: a lost
// server comes back one stack at a time, and a page may need another one.
func (r *run) inheritedPages(rep *replica) page.Pages {
	if given := r.want.Start.Pages; given != nil && rep == r.replicas[0] {
		return r.pagesOf(r.planned(), nil, given)
	}

	if !slices.ContainsFunc(r.group.newcomers(), func(n newcomer) bool { return n.run.changesBuild(n.rep) }) {
		return nil
	}
	return r.pagesOf(r.planned(), nil, page.Parse(r.want.LastRan[rep.Replica.Key].Pages))
}
