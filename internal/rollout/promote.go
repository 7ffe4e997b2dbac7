package rollout

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/settings"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// promote makes the new instance the replica's active instance, after a final health check. A cancellation doesn't interrupt the promotion,
// because that could leave two active instances.
func (r *run) promote(ctx context.Context, rep *replica) error {
	if err := r.checker.AwaitPages(ctx, &rep.next); err != nil {
		return err
	}
	if err := r.checker.Confirm(ctx, &rep.next); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return health.GateError{Err: fmt.Errorf("the last health check before its promotion failed: %w", err)}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := r.reread(ctx, rep); health.IsTerminal(err) {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if err := r.router.RefreshUpstreams(ctx, rep.next.Seen); err != nil {
		return err
	}
	rep.requested.promotion = true
	if err := r.promoteByType(ctx, rep); err != nil {
		return err
	}
	if err := rep.volumes.Promote(ctx); err != nil {
		return err
	}
	if err := rep.volumes.SetCopyPhase(ctx, app.Active); err != nil { // tag the copied volumes first, so that an active instance never has volumes tagged as unused
		return err
	}
	tags := settings.Promotion(rep.want.Spec, r.site.Boot, rep.next.Startup())
	if rep.handover > 0 {
		tags[app.KeyHandover] = rep.handover.Round(time.Millisecond).String()
	}
	if rep.want.Spec.Container.Options.RestartOnFailure && r.checker.IsRestartable(ctx, &rep.next) {
		tags[app.KeyRestartable], tags[renderer.RestartKey] = "true", "true"
	}
	rep.pausesRestarts = r.site.Boot.CanAutorestart && tags[renderer.RestartKey] != "false" && rep.mayReturn()
	if rep.pausesRestarts {
		maps.Copy(tags, inventory.PauseRestarts(tags)) // a restart would let a failing version serve again
	}
	if seen := rep.next.Seen; seen.Devices[app.LogDevice] != nil {
		tags[app.KeyStarted] = strconv.FormatInt(seen.LastStart.Unix(), 10)
	}
	if rep.retried {
		tags[app.KeyRetried] = "true"
	}
	if port := rep.next.GivenUpPort; port != 0 {
		tags[app.KeyUnanswered] = strconv.Itoa(port)
	}
	rep.stage = promoted // set first, because Tag can take effect even if it returns an error
	if err := r.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, tags); err != nil {
		return err
	}
	r.router.ResetOverrides(rep.next.Name) // the old instance was withdrawn, and may have had the same name
	return nil
}

// mayReturn reports whether the replica has an earlier version, and so is watched after its promotion.
func (rep *replica) mayReturn() bool { return rep.Action == plan.Replace || rep.Steps.Has(plan.Settle) }

// resumeRestarts lets Incus restart a new instance, because its replica can't be rolled back any more.
func (r *run) resumeRestarts(ctx context.Context, rep *replica) error {
	if !rep.pausesRestarts {
		return nil
	}

	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	err := retry.WhileTemporary(ctx, r.Clock, func() error { return r.instances.ResumeRestarts(ctx, rep.next.Name) })
	if err != nil {
		return &stepError{instance: rep.next.Name, doing: "turn on the restarts of " + rep.next.Name, err: err}
	}
	rep.pausesRestarts = false
	return nil
}

// reread checks that the new instance still belongs to this run, and when it has started. It refreshes its addresses only if the App has an
// endpoint or forms a cluster: fetching them makes the request four times slower on Incus 6.0.4.
func (r *run) reread(ctx context.Context, rep *replica) error {
	if r.want.Endpoint == nil && r.members == nil {
		if raw, _, err := r.Incus.GetInstance(ctx, rep.next.Name); err == nil && raw.Config[app.KeyRun] == r.id {
			rep.next.Seen.LastStart = raw.LastUsedAt
			return nil
		}
	}
	return r.checker.Refresh(ctx, &rep.next)
}

// promoteByType calls the App type's Promote, which can make the new instance the leader of its cluster.
func (r *run) promoteByType(ctx context.Context, rep *replica) error {
	h := renderer.Handover{
		App: rep.next.App, Replica: rep.Replica.Key, Generation: rep.Generation,
		Blue: health.TargetOf(rep.Current), Green: rep.next.Target(), Machine: r.instances, Look: r.engine.Look,
	}
	if r.members != nil {
		c, err := r.members.Read(ctx, rep.Replica.Key, rep.next.Name)
		if err != nil {
			return err
		}
		h.Peers = c.Peers
		h.Last = !slices.ContainsFunc(r.replicas, func(other *replica) bool { return other != rep && other.Action == plan.Replace && other.unfinished() })
	}
	return r.kind.Promote(ctx, h)
}

// switchTraffic points the endpoint and all dependent Apps at the new instance.
func (r *run) switchTraffic(ctx context.Context, rep *replica) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if !r.plan.Joint { // a joint rollout lets the clients of all Apps in at once
		rep.isFinal = r.restoresData(rep) && r.want.Rollout.IsFinalOnceOpen()
		if err := r.release(ctx, rep); err != nil {
			return err
		}
	}
	if rep.Current == nil {
		r.router.Announce(ctx)
		return nil
	}
	if err := r.router.Move(ctx, rep.Current, rep.next.Seen); err != nil {
		return err
	}
	up := rep.healthySince
	if r.want.Endpoint != nil || len(r.want.App.Ports) > 0 {
		up = r.Clock.Now() // they switched to the new instance just now
	}
	if !rep.stopped.IsZero() && !up.Before(rep.stopped) {
		r.recordDowntime(rep.Replica.Key, up.Sub(rep.stopped))
	}
	return nil
}

// settle monitors the new instance for the settle time after its promotion. If the instance fails, the replica is rolled back, unless it is final.
func (r *run) settle(ctx context.Context, rep *replica) error {
	watch := r.want.Rollout.SettleTime
	if r.servesEarly() {
		watch += r.want.Rollout.MinHealthyTime
	}
	err := r.checker.StaysHealthy(ctx, &rep.next, watch, r.want.Health.Interval)
	if err != nil && context.Cause(ctx) == nil {
		return settleError{err}
	}
	return err
}
