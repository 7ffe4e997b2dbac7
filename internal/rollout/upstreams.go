package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// connectsByName reports whether the run creates instances that connect to upstreams by name.
func (r *run) connectsByName() bool {
	return len(r.want.App.Upstreams) > 0 && !r.kind.Type().TracksReplicas() && r.plan.Has(plan.Create, plan.Replace)
}

// upstreamNotices returns the plan's warnings about the App's upstreams, and about the Apps that use it.
func (r *run) upstreamNotices(ctx context.Context) (all []inventory.Problem, err error) {
	if r.plan.Downtime != "" {
		all, err = r.announcer.Upstreams.DowntimeNotices(ctx, r.want.App.Name)
	}
	if err != nil || !r.connectsByName() {
		return all, err
	}
	names, err := r.announcer.Upstreams.NameNotices(ctx, r.Incus, r.want.App, r.endpoint.Network)
	all = append(all, names...)
	if err != nil || !r.plan.Has(plan.Replace) || r.want.Prior.Config != nil && r.want.Prior.Config.App.Image == r.want.App.Image {
		return all, err
	}
	stores, err := r.announcer.Upstreams.WithData(ctx, r.want.App)
	if len(stores) > 0 {
		all = append(all, inventory.Problem{Notice: "Upstream data is not rolled back", Err: fmt.Errorf("a rollback of this update does not restore the %s. "+
			"If the new version migrates that data and then fails, the old version may no longer work. Back up the data before you apply", dataOf(stores))})
	}
	return all, err
}

// noteUpstreamData adds to the error of an update that was rolled back that the new instances may have changed the data of upstreams.
func noteUpstreamData(ctx context.Context, r *run, err error) error {
	ran := slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.Action == plan.Replace && rep.next.Started })
	var failure *Failure
	if !ran || !r.connectsByName() || !errors.As(err, &failure) || !errors.Is(err, ErrRolledBack) && !errors.Is(err, ErrRollbackFailed) {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.CheckLimit)
	defer stop()
	stores, unread := r.announcer.Upstreams.WithData(ctx, r.want.App)
	if unread != nil {
		stores = r.want.App.Named()
	}
	if len(stores) > 0 {
		failure.Now = append(failure.Now, "The "+dataOf(stores)+" was not rolled back. If the new version has migrated it, restore it from a backup.")
	}
	return err
}

func dataOf(upstreams []string) string {
	if len(upstreams) == 1 {
		return "data of upstream App " + upstreams[0]
	}
	return "data of upstream Apps " + inventory.Joined(upstreams)
}

// waitForUpstreams waits until the upstreams are healthy, because new instances would fail without them. Proxies don't wait: a single
// broken backend must not block their updates.
func (r *run) waitForUpstreams(ctx context.Context) error {
	if !r.connectsByName() {
		return nil
	}
	limit := r.want.Rollout.HealthyDeadline
	deadline := r.Clock.Now().Add(limit)
	for _, name := range r.want.App.Named() {
		r.log(ctx, "wait until upstream "+name+" is healthy", nil)
		gate := health.Gate{Deadline: deadline}
		err := health.Wait(ctx, r.Clock, &gate, health.Every(r.want.Health.Interval), func(ctx context.Context) error { return r.checkUpstream(ctx, name) })
		switch {
		case err == nil:
			continue
		case ctx.Err() != nil:
			return r.unchanged(nil, "start the rollout", health.WithLast(explainCancel(err), gate.Last()))
		}
		f := r.unchanged(ErrUpstream, "start the rollout", fmt.Errorf("upstream App %q did not become healthy within %s: %w", name, retry.Text(limit), gate.Last()))
		f.Advice = fmt.Sprintf("Fix App %q and apply again.", name)
		return f
	}
	return nil
}

// checkUpstream returns an error unless at least one replica of an App is healthy.
func (r *run) checkUpstream(ctx context.Context, name string) error {
	upstream, err := r.reader().List(ctx, name)
	if err != nil {
		return err
	}
	unhealthy := errors.New("none of its instances is running")
	for _, key := range upstream.Keys() {
		i := upstream.Replicas[key].Active
		if i == nil || !i.Running {
			continue
		}
		if err = r.checkUpstreamInstance(ctx, i); err == nil {
			return nil
		}
		unhealthy = fmt.Errorf("the health check of %s failed: %w", i.Name, err)
	}
	return unhealthy
}

// checkUpstreamInstance runs the health check of another App's running instance. It skips the check if that App's configuration is unknown.
// It also skips members of a cluster, whose health checks can need that App's secrets.
func (r *run) checkUpstreamInstance(ctx context.Context, i *inventory.Instance) error {
	want, known := r.want.Others.Upstreams[i.Tags.App]
	if !known {
		return nil
	}
	kind, err := r.Types.Get(want.App.Type)
	if err != nil {
		return err
	}
	if class, _ := plan.ClassOf(kind, want.App); class.Rolls() {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, want.Health.Timeout)
	defer stop()
	return kind.Healthy(ctx, r.Look, want.AppOf(i.Tags.Replica), health.TargetOf(i))
}
