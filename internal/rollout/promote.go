package rollout

import (
	"context"
	"errors"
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

// promotion has the steps that put a replica's healthy new instance into service.
type promotion struct {
	*run
	rep *replica

	pausesRestarts bool // the restarts of the instance are still off
}

// promote makes the new instance the replica's active instance, after a final health check. A cancellation doesn't interrupt the promotion,
// because that could leave two active instances.
func (p *promotion) promote(ctx context.Context) error {
	rep := p.rep
	if err := p.checker.AwaitPages(ctx, &rep.next); err != nil {
		return err
	}
	if err := p.checker.Confirm(ctx, &rep.next); err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return health.GateError{Err: fmt.Errorf("the last health check before its promotion failed: %w", err)}
	}
	if err := context.Cause(ctx); err != nil {
		return err
	}
	if err := p.reread(ctx); health.IsTerminal(err) {
		return err
	}
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if err := p.router.RefreshUpstreams(ctx, rep.next.Seen); err != nil {
		return err
	}
	rep.requested.promotion = true
	if err := p.promoteByType(ctx); err != nil {
		return err
	}
	if err := rep.volumes.Promote(ctx); err != nil {
		return err
	}
	if err := rep.volumes.SetCopyPhase(ctx, app.Active); err != nil { // tag the copied volumes first, so that an active instance never has volumes tagged as unused
		return err
	}
	tags := settings.Promotion(rep.want.Spec, p.site.Boot, rep.next.Startup())
	if rep.handover > 0 {
		tags[app.KeyHandover] = rep.handover.Round(time.Millisecond).String()
	}
	if rep.want.Spec.Container.Options.RestartOnFailure && p.checker.IsRestartable(ctx, &rep.next) {
		tags[app.KeyRestartable], tags[renderer.RestartKey] = "true", "true"
	}
	p.pausesRestarts = p.site.Boot.CanAutorestart && tags[renderer.RestartKey] != "false" && rep.mayReturn()
	if p.pausesRestarts {
		maps.Copy(tags, inventory.PauseRestarts(tags)) // a restart would let a failing version serve again
	}
	if seen := rep.next.Seen; seen.Devices[app.LogDevice] != nil {
		tags[app.KeyStarted] = strconv.FormatInt(seen.LastStart.Unix(), 10)
	}
	if rep.gating.retried {
		tags[app.KeyRetried] = "true"
	}
	if port := rep.next.GivenUpPort; port != 0 {
		tags[app.KeyUnanswered] = strconv.Itoa(port)
	}
	rep.reached = promoted // set first, because Tag can take effect even if it returns an error
	if err := p.instances.Tag(ctx, rep.next.Name, rep.want.Spec.InPlace.Description, tags); err != nil {
		return err
	}
	p.router.ResetOverrides(rep.next.Name) // the old instance was withdrawn, and may have had the same name
	return nil
}

// mayReturn reports whether the replica has an earlier version, and so is watched after its promotion.
func (rep *replica) mayReturn() bool { return rep.Action == plan.Replace || rep.Steps.Has(plan.Settle) }

// resumeRestarts lets Incus restart a new instance, because its replica can't be rolled back any more.
func (p *promotion) resumeRestarts(ctx context.Context) error {
	rep := p.rep
	if !p.pausesRestarts {
		return nil
	}

	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	err := retry.WhileTemporary(ctx, p.Clock, func() error { return p.instances.ResumeRestarts(ctx, rep.next.Name) })
	if err != nil {
		return &stepError{instance: rep.next.Name, doing: "turn on the restarts of " + rep.next.Name, err: err}
	}
	p.pausesRestarts = false
	return nil
}

// reread checks that the new instance still belongs to this run, and when it has started. It refreshes its addresses only if the App has an
// endpoint or forms a cluster: fetching them makes the request four times slower on Incus 6.0.4.
func (p *promotion) reread(ctx context.Context) error {
	if p.want.Endpoint == nil && p.members == nil {
		if raw, _, err := p.Incus.GetInstance(ctx, p.rep.next.Name); err == nil && raw.Config[app.KeyRun] == p.id {
			p.rep.next.Seen.LastStart = raw.LastUsedAt
			return nil
		}
	}
	return p.checker.Refresh(ctx, &p.rep.next)
}

// promoteByType calls the App type's Promote, which can make the new instance the leader of its cluster.
func (p *promotion) promoteByType(ctx context.Context) error {
	rep := p.rep
	h := renderer.Handover{
		App: rep.next.App, Replica: rep.Replica.Key, Generation: rep.Generation,
		Blue: health.TargetOf(rep.Current), Green: rep.next.Target(), Machine: p.instances, Look: p.engine.Look,
	}
	if p.members != nil {
		c, err := p.members.Read(ctx, rep.Replica.Key, rep.next.Name)
		if err != nil {
			return err
		}
		h.Peers = c.Peers
		h.Last = !slices.ContainsFunc(p.replicas, func(other *replica) bool { return other != rep && other.Action == plan.Replace && other.unfinished() })
	}
	return p.kind.Promote(ctx, h)
}

// switchTraffic points the endpoint and all dependent Apps at the new instance.
func (p *promotion) switchTraffic(ctx context.Context) error {
	rep := p.rep
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if !p.plan.Joint { // a joint rollout lets the clients of all Apps in at once
		rep.isFinal = p.restoresData(rep) && p.want.Rollout.IsFinalOnceOpen()
		if err := holderOf(p.run).release(ctx, rep); err != nil {
			return err
		}
	}
	if rep.Current == nil {
		p.router.Announce(ctx)
		return nil
	}
	if err := p.router.Move(ctx, rep.Current, rep.next.Seen); err != nil {
		return err
	}
	up := rep.gating.healthySince
	if p.want.Endpoint != nil || len(p.want.App.Ports) > 0 {
		up = p.Clock.Now() // they switched to the new instance just now
	}
	if !rep.stopped.IsZero() && !up.Before(rep.stopped) {
		p.recordDowntime(rep.Replica.Key, up.Sub(rep.stopped))
	}
	return nil
}

// settle monitors the new instance for the settle time after its promotion. If the instance fails, the replica is rolled back, unless it is final.
func (p *promotion) settle(ctx context.Context) error {
	watch := p.want.Rollout.SettleTime
	if p.servesEarly() {
		watch += p.want.Rollout.MinHealthyTime
	}
	err := p.checker.StaysHealthy(ctx, &p.rep.next, watch, p.want.Health.Interval)
	if err != nil && context.Cause(ctx) == nil {
		return settleError{err}
	}
	return err
}

// startIfExited starts a final instance again, as Incus would have done if its restarts hadn't been off. A failure is only logged.
func (p *promotion) startIfExited(ctx context.Context) {
	rep := p.rep
	if !p.pausesRestarts || p.checker.StillRuns(ctx, &rep.next) == nil {
		return
	}
	err := uninterrupted(ctx, func(ctx context.Context) error {
		return errors.Join(p.resumeRestarts(ctx), p.instances.Start(ctx, rep.next.Name))
	})
	if err != nil {
		p.log(ctx, "could not start "+rep.next.Name+" again", map[string]any{"error": err.Error()})
	}
}
