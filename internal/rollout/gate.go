package rollout

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/gate"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

func (r *run) gate() gate.Gate {
	return gate.Gate{Checker: r.checker, Instances: r.instances, Turn: r.turn, Warn: r.warn}
}

// gateNotices says for a plan how the new instances of an App will be judged. A stack says that for all its services together.
func (r *run) gateNotices(ctx context.Context, found image.Image) []inventory.Problem {
	if r.want.App.IsService() || !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	return health.Update{
		Kind: r.kind, App: r.want.App, Image: found.Config, Pages: r.BaselinePages(ctx, r.planned())[r.name],
		Replaces: r.plan.Has(plan.Replace), HasDowntime: r.plan.Downtime != "",
	}.Warnings()
}

// getHealthy waits until the new instance has passed its health gate.
func (r *run) getHealthy(ctx context.Context, rep *replica) error {
	if rep.stage >= healthy {
		return nil
	}
	if err := r.Clock.Sleep(ctx, retry.FirstCheckDelay); err != nil {
		return retry.ExplainCancel(err)
	}
	s, policy := &rep.next, r.want.Rollout
	s.NeedsAgent = rep.Current != nil && (rep.Current.Agent || !rep.Current.Running()) // unless the old instance shows that it has none
	s.Patience = r.want.Start.Patience
	if r.guessFor > 0 {
		s.GuessUntil = r.Clock.Now().Add(r.guessFor)
	}
	limits := gate.Limits{MinHealthy: policy.MinHealthyTime, Limit: policy.HealthyDeadline, Deadline: rep.deadline, Retries: r.retries(rep)}
	if r.servesEarly() {
		limits.MinHealthy = 0
	}
	passed, err := r.gate().Pass(ctx, s, limits)
	if err := r.checkMounts(ctx, rep, err); err != nil {
		return err
	}
	if err := r.checkDatabase(ctx, rep); err != nil {
		return err
	}
	if s.Agentless {
		r.warn("Boot not confirmed", "virtual machine %s is running, but no Incus agent responded, so the provider can't check whether its image "+
			"has booted. Set the argument health to check this.", rep.Instance)
	}
	if s.Unanswered != 0 && len(s.Pages.Working()) == 0 {
		r.warn("Port is unused", "%s doesn't listen on port %d, so it counts as healthy because it keeps running. "+
			"A version that runs but doesn't work is not rolled back. Give it a health check.", rep.Instance, s.Unanswered)
	}
	rep.stage = healthy
	rep.healthySince = passed.Since
	rep.retried = passed.Exits > 0
	return nil
}

// servesEarly reports whether min_healthy_time passes after the ports have opened. Clients can then write nothing that a rollback discards.
func (r *run) servesEarly() bool {
	return r.want.LeavesData() && (len(r.want.App.Ports) > 0 || r.want.Endpoint != nil)
}

// retries returns how often a new instance is started again. On existing data it gets one try, unless its predecessor has needed more: a
// migration that has failed may look complete at the second start.
func (r *run) retries(rep *replica) int {
	switch old := rep.Current; {
	case !r.image.Container, r.members != nil, !r.want.Start.Retry && r.site.Boot.Restart(rep.want.Spec) == "false":
		return 0
	case r.want.Start.Tries > 0:
		return r.want.Start.Tries - 1
	case old == nil && len(rep.point.Volumes)+len(rep.found.Volumes) == 0, old != nil && old.Config[app.KeyRetried] != "":
		return 2
	}
	return 0
}

// checkMounts completes the health gate of a new instance: it returns an error if the instance doesn't see its volumes or files.
// gate is the result of the health checks. If they have failed, a hidden volume or file may be the cause.
func (r *run) checkMounts(ctx context.Context, rep *replica, gate error) error {
	if (gate != nil && (!errors.As(gate, new(health.GateError)) || rep.next.Seen == nil)) || (gate == nil && rep.next.App.Config[app.KeyEnds] != "") {
		return gate
	}
	if gate != nil && !rep.next.Seen.Running() {
		return r.instances.ExplainExit(ctx, rep.next.Name, gate)
	}
	hidden, err := mount.FindWithRetries(ctx, r.Incus, r.Clock, rep.next.Seen, rep.want.Spec.NeededFiles())
	switch {
	case len(hidden) > 0:
		return errors.Join(refusedError{mount.Join(hidden)}, gate)
	case gate != nil || err == nil:
		return gate
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its mounts: %w", err)
	}
	// For example, the client may not be allowed to use SFTP.
	r.warn(mount.Unchecked, "could not check that %s sees its volumes and files: %s.", rep.next.Name, err)
	return nil
}
