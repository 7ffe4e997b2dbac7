package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// waitForUpstreams waits until the upstreams are healthy, because new instances would fail without them. Proxies don't wait: a single
// broken backend must not block their updates.
func (r *run) waitForUpstreams(ctx context.Context) error {
	if !preflight.ConnectsByName(r.kind, r.want.App, r.plan) {
		return nil
	}
	limit := r.want.Rollout.HealthyDeadline
	deadline := r.Clock.Now().Add(limit)
	for _, name := range r.want.App.Named() {
		if slices.Contains(r.group, name) {
			continue // it goes forward first
		}
		r.log(ctx, "wait until upstream "+name+" is healthy", nil)
		gate := health.Gate{Deadline: deadline}
		err := health.Wait(ctx, r.Clock, &gate, health.Every(r.want.Health.Interval), func(ctx context.Context) error { return r.checkUpstream(ctx, name) })
		switch {
		case err == nil:
			continue
		case ctx.Err() != nil:
			return r.unchanged(nil, "start the rollout", health.WithLast(retry.ExplainCancel(err), gate.Last()))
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
	return health.Probe(ctx, r.Look, kind, want.AppOf(i.Tags.Replica), i, want.Health.Timeout)
}
