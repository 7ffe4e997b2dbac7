package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// gate is what a started instance has to pass.
type gate struct {
	minHealthy, limit time.Duration
	deadline          time.Time
	retries           int // how often its program may exit before it is healthy

	exits int // set by pass
}

// getHealthy waits until the new instance has passed its health gate.
func (r *run) getHealthy(ctx context.Context, rep *replica) error {
	if rep.stage >= healthy {
		return nil
	}
	if err := r.Clock.Sleep(ctx, retry.FirstCheckPause); err != nil {
		return retry.ExplainCancel(err)
	}
	s, policy := &rep.next, r.want.Rollout
	s.NeedsAgent = rep.Current != nil && (rep.Current.Agent || !rep.Current.Running) // unless the old instance shows that it has none
	s.Patience = r.want.Start.Patience
	if r.guessFor > 0 {
		s.GuessUntil = r.Clock.Now().Add(r.guessFor)
	}
	g := &gate{minHealthy: policy.MinHealthyTime, limit: policy.HealthyDeadline, deadline: rep.deadline, retries: r.retries(rep)}
	if r.servesEarly() {
		g.minHealthy = 0
	}
	since, err := r.pass(ctx, s, g)
	if err := r.checkMounts(ctx, rep, err); err != nil {
		return err
	}
	if s.Agentless {
		r.warn("Boot not confirmed", "virtual machine %s is running, but no Incus agent responded, so the provider can't check whether its image "+
			"has booted. Set the argument health to check this.", rep.Instance)
	}
	if s.Unanswered != 0 {
		r.warn("Port is unused", "%s doesn't listen on port %d, so it counts as healthy because it keeps running. "+
			"A version that runs but doesn't work is not rolled back. Give it a health check.", rep.Instance, s.Unanswered)
	}
	rep.stage = healthy
	rep.healthySince = since
	rep.retried = g.exits > 0
	return nil
}

// servesEarly reports whether min_healthy_time passes after the ports have opened. Clients can then write nothing that a rollback discards.
func (r *run) servesEarly() bool {
	return r.want.Alone && (len(r.want.App.Ports) > 0 || r.want.Endpoint != nil)
}

// timeForGuess returns how long new instances may take to listen on a guessed port before the gate does without it; 0 if they must listen.
func (r *run) timeForGuess(ctx context.Context) time.Duration {
	limit := min(retry.GuessLimit, (r.want.Rollout.HealthyDeadline-r.want.Rollout.MinHealthyTime)/2)
	if r.want.Start.Listens {
		limit = 0
	}
	for _, replica := range r.seen.Replicas {
		switch i := replica.Active; {
		case i == nil:
		case i.Config[app.KeyUnanswered] == "":
			limit = 0
		case !i.Running:
		case r.checker.AnswersNow(ctx, i):
			limit = 0
			_ = r.instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyUnanswered: ""}) // the next apply tries again
		default:
			limit = min(limit, time.Second)
		}
	}
	return limit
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

// pass waits until an instance has passed a gate, and returns when it became healthy. As Docker would, it starts a program again that exits
// before it has been healthy. An exit is free while a loose upstream is not ready.
func (r *run) pass(ctx context.Context, s *health.Subject, g *gate) (time.Time, error) {
	for starts := 1; ; starts++ {
		since, err := r.checker.Await(ctx, s, g.minHealthy, g.limit, g.deadline)
		if err == nil && starts > 1 {
			r.warn("Started again", "the program of %s exited before it was healthy, and became healthy at start number %d.", s.Name, starts)
		}
		early := slices.ContainsFunc(r.startup.upstreams, func(upstream *startup) bool { return !upstream.ready.happened() })
		if !errors.Is(err, health.ErrExited) || r.checker.Proven(s) || (!early && g.exits == g.retries) || !r.Clock.Now().Before(g.deadline) {
			return since, err
		}
		r.log(ctx, s.Name+" has exited; start it again", nil)
		if r.startup.tried.happen(); early {
			for _, upstream := range r.startup.upstreams {
				r.waitFor(ctx, upstream.ready, g.deadline)
			}
		} else {
			g.exits++
			r.awaitNeighbours(ctx)
		}
		s.Restarted()
		if err := retry.WhileBusy(ctx, r.Clock, g.deadline, func() error { return r.instances.Start(ctx, s.Name) }); err != nil {
			return since, retry.ExplainCancel(err)
		}
	}
}

// checkMounts completes the health gate of a new instance: it returns an error if the instance doesn't see its volumes or files.
// gate is the result of the health checks. If they have failed, a hidden volume or file may be the cause.
func (r *run) checkMounts(ctx context.Context, rep *replica, gate error) error {
	if (gate != nil && (!errors.As(gate, new(health.GateError)) || rep.next.Seen == nil)) || (gate == nil && rep.next.App.Config[app.KeyEnds] != "") {
		return gate
	}
	if gate != nil && !rep.next.Seen.Running {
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
