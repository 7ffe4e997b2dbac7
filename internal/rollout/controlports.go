package rollout

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/portfilter"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/controlport"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file decides when the filters of control ports are updated; see package controlport. A new instance is admitted as soon as it has an address, by
// its own cluster and by its upstreams. Deleted instances are removed at the end of the apply.

// admission keeps the filters of an App and of its upstreams in step with the App's instances.
type admission struct{ *run }

func admissionOf(r *run) admission { return admission{r} }

func (s *scope) portFilters(name string) portfilter.Updater {
	return portfilter.Updater{Incus: s.Incus, Instances: s.engine.Instances(), App: name}
}

func (s *scope) updatePortFilters(ctx context.Context, u portfilter.Updater, ports portfilter.Choice) error {
	return s.engine.newUpstreams().WithShortLock(ctx, "control-ports", u.App, func(ctx context.Context) error {
		return retry.WhileTemporary(ctx, s.Clock, func() error { return u.Update(ctx, ports) })
	})
}

// hasPortFilter reports whether the App closes control ports, according to a list of the project's instances.
func hasPortFilter(all inventory.Project, name string) bool {
	return slices.ContainsFunc(all.OfApp(name), func(raw incus.Instance) bool { return raw.Config[app.KeyControlPorts] != "" })
}

// updateUpstreamFilters lets the named upstreams admit exactly their present clients, and the instances of client if it is about to use them.
func (s *scope) updateUpstreamFilters(ctx context.Context, all inventory.Project, upstreams []string, client renderer.App) (err error) {
	for _, name := range slices.Compact(slices.Sorted(slices.Values(upstreams))) {
		if hasPortFilter(all, name) {
			u := s.portFilters(name)
			u.Client, u.Uses = client.Name, client.Uses()
			u.Tolerates = func(string) bool { return client.Name != "" } // the end of the apply reports it
			err = errors.Join(err, s.updatePortFilters(ctx, u, portfilter.Unchanged))
		}
	}
	return err
}

func (a admission) controlPorts() []renderer.ControlPort {
	return controlport.PortsOf(a.kind, a.want.App, a.want.Endpoint)
}

// admitNew calls admit once for the new instance of a replica. The software of a member starts only when it joins, and so never runs without its filter.
func (a admission) admitNew(ctx context.Context, rep *replica) error {
	if rep.admittedAs == rep.next.Name {
		return nil
	}
	if err := a.admit(ctx, &rep.next, rep.deadline); err != nil {
		return err
	}
	rep.admittedAs = rep.next.Name
	return nil
}

// admit lets an instance that has just started reach the control ports of its cluster and of its upstreams, and closes its own.
func (a admission) admit(ctx context.Context, started *health.Monitored, deadline time.Time) error {
	upstreams := a.want.App.Named()
	isClient := slices.ContainsFunc(upstreams, func(name string) bool { return hasPortFilter(a.seen.Project, name) })
	if a.want.App.IsService() || (!isClient && len(a.controlPorts()) == 0) {
		return nil
	}
	if err := a.checker.AwaitAddress(ctx, started, deadline); err != nil {
		return err
	}

	if ports := a.controlPorts(); len(ports) > 0 {
		u := a.portFilters(a.appName)
		u.Tolerates = func(member string) bool { return member != started.Name }
		if err := a.updatePortFilters(ctx, u, portfilter.AtLeast(ports)); err != nil {
			return err
		}
	}
	return a.updateUpstreamFilters(ctx, a.seen.Project, upstreams, a.want.App)
}

// closeControlPorts ends a successful rollout. Afterwards, the App's control ports admit only the instances that exist. A deployed cluster gets its first
// filter here.
func (a admission) closeControlPorts(ctx context.Context) error {
	ports := a.controlPorts()
	if a.plan.Empty() || (len(ports) == 0 && !hasPortFilter(a.seen.Project, a.appName)) {
		return nil
	}
	if !portfilter.AllowsHook(a.site.Rules) {
		a.warn("Control ports reopen at a restart", "the project forbids the hook that closes them when an instance starts. "+
			"Set restricted.containers.lowlevel = allow in the project, and apply.")
	}

	err := uninterrupted(ctx, func(ctx context.Context) error {
		return a.updatePortFilters(ctx, a.portFilters(a.appName), portfilter.Exactly(ports))
	})
	if err != nil {
		return a.partwayFailure("close its control ports", "", err)
	}
	return nil
}

// revokeUnusedAccess ends an apply, whether it has succeeded or not. Afterwards, no port admits the instances that it has deleted. A failure is only a
// warning, because the next plan shows what remains.
func (a admission) revokeUnusedAccess(ctx context.Context, outcome error) {
	if a.want.App.IsService() || a.plan.Empty() || errors.Is(outcome, lease.ErrLost) {
		return
	}
	ctx, stop := retry.Detached(ctx, retry.FollowersTimeout)
	defer stop()
	a.revokeAccess(ctx, a.seen, a.want.App.Named())

	if outcome == nil || len(a.controlPorts()) == 0 {
		return
	}
	// After a rollback, the members may have the former ports or the new ones.
	if err := a.updatePortFilters(ctx, a.portFilters(a.appName), portfilter.Unchanged); err != nil {
		a.warn("Cleanup incomplete", "%s. Apply again.", err)
	}
}

// MarkUnguarded sets Unguarded on the App's instances if an apply has to change who reaches its control ports, or which instances reach its upstreams in
// stacks. It marks nothing if it can't tell, and returns a warning if the ports have to stay open for now.
func (e *Engine) MarkUnguarded(ctx context.Context, want plan.DesiredState, seen inventory.App) (warnings app.Warnings) {
	kind, err := e.Types.Get(want.App.Type)
	if err != nil {
		return nil
	}
	filters := e.newScope(seen.Name).portFilters(seen.Name)
	changes, err := filters.Outdated(ctx, seen.Project, portfilter.Exactly(controlport.PortsOf(kind, want.App, want.Endpoint)))
	if errors.Is(err, portfilter.ErrNodeOffline) {
		warnings.Addf("Control ports are open", "%s. Turn that node on, or remove it from the cluster, and apply.", err)
	}
	for _, c := range changes {
		if _, i := seen.Find(c.Member.Name); i != nil {
			i.Unguarded = true
		}
	}
	if i := seen.First(); i != nil && network.HasOutdatedAccess(ctx, e.Incus, seen.Project, seen.Name) {
		i.Unguarded = true
	}
	return warnings
}
