package preflight

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// AwaitUpstream waits until at least one replica of an upstream is healthy. If the deadline passes, it returns the error of the last check.
func AwaitUpstream(ctx context.Context, c PlannedChange, name string, deadline time.Time) error {
	gate := health.Gate{Deadline: deadline} // records the result of each check; Last returns the latest error
	err := health.Wait(ctx, c.Reader.Clock, &gate, health.Every(c.Want.Health.Interval), func(ctx context.Context) error { return c.checkUpstream(ctx, name) })
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return health.WithLast(retry.ExplainCancel(err), gate.Last())
	}
	return gate.Last()
}

// checkUpstream returns an error unless at least one replica of an App is healthy.
func (c PlannedChange) checkUpstream(ctx context.Context, name string) error {
	upstream, err := c.Reader.List(ctx, name)
	if err != nil || upstream.Halted() { // don't wait for an upstream that was stopped on purpose, with running = false
		return err
	}

	unhealthy := errors.New("none of its instances is running")
	for _, key := range upstream.Keys() {
		i := upstream.Replicas[key].Active
		if i == nil || !i.Running() {
			continue
		}
		if err = c.checkUpstreamInstance(ctx, i); err == nil {
			return nil
		}
		unhealthy = fmt.Errorf("the health check of %s failed: %w", i.Name, err)
	}
	return unhealthy
}

// checkUpstreamInstance runs the health check of another App's running instance. It skips the check if that App's configuration is unknown.
// It also skips members of a cluster, whose health checks can need that App's secrets.
func (c PlannedChange) checkUpstreamInstance(ctx context.Context, i *inventory.Instance) error {
	want, known := c.Want.Others.Upstreams[i.Tags.App]
	if !known {
		return nil
	}
	kind, err := c.Upstreams.Types.Get(want.App.Type)
	if err != nil {
		return err
	}
	if class, _ := plan.ClassOf(kind, want.App); class.AllowsRolling() { // cluster software, whose replicas are replaced one at a time
		return nil
	}
	prober, replicaConfig := c.Upstreams.Look, want.AppOf(i.Tags.Replica)
	return health.Probe(ctx, prober, kind, replicaConfig, i, want.Health.Timeout)
}
