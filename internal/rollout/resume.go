package rollout

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/gate"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// resume starts an old instance, and waits until it passes the previous or the new health check: either may be the wrong one. That may take longer
// than a new instance would get. It returns the instance, and when it became healthy. Whatever returns an App to an earlier state starts its
// instances here.
func (r *run) resume(ctx context.Context, old *inventory.Instance) (*inventory.Instance, time.Time, error) {
	s := &health.Monitored{App: r.want.AppOf(old.Tags.Replica)}
	switch was := r.want.OldApp(old.Tags.Replica); {
	case old.Tags.Upgrade != "":
		s.App, s.App.Health = was, nil // the user's health check may need standbys that haven't started yet
	case !reflect.DeepEqual(was, s.App):
		s.Previous = &was
	}
	return r.startWithPorts(ctx, s, old, 0, r.want.Rollout.RollbackTimeout())
}

// restart starts an instance that stays, and waits until it passes the gate of App a. One check is enough if the rollout has only paused it.
func (r *run) restart(ctx context.Context, a renderer.App, rep *replica) (*inventory.Instance, error) {
	minHealthy := r.want.Rollout.MinHealthyTime
	if rep.paused {
		minHealthy = 0
	}
	rep.restarted = r.subject(a, rep.Current)
	rep.restarted.NeedsAddress = true
	start := r.startWithPorts
	if r.closed { // the update opens the ports after all its gates
		start = r.startAgain
	}
	now, _, err := start(ctx, rep.restarted, rep.Current, minHealthy, r.want.Rollout.HealthyDeadline)
	return now, err
}

// subject returns what checks an instance that stays.
func (r *run) subject(a renderer.App, i *inventory.Instance) *health.Monitored {
	s := &health.Monitored{Name: i.Name, App: a, Started: true, Urgent: true}
	if r.plan.Outdated(i) {
		s.Previous = new(r.want.OldApp(i.Tags.Replica))
	}
	return s
}

// resumeStopped resumes the instances of the replicas that are stopped and should run, unless the App has ended. One failure doesn't hold up the others.
func (r *run) resumeStopped(ctx context.Context, should func(*replica) bool) error {
	var errs []error
	for _, rep := range r.replicas {
		if rep.Current == nil || r.want.Ended || !should(rep) {
			continue
		}
		now, _, err := r.resume(ctx, rep.Current)
		if errs = append(errs, err); err == nil {
			rep.resume(now)
		}
	}
	return errors.Join(errs...)
}

// startWithPorts is startAgain for an instance that may have clients. Its ports open as soon as it listens, because it or its neighbours may
// need them to become healthy. Until then, its clients go on waiting.
func (r *run) startWithPorts(ctx context.Context, s *health.Monitored, i *inventory.Instance,
	minHealthy, limit time.Duration,
) (*inventory.Instance, time.Time, error) {
	if len(app.PortsOf(i.Config)) == 0 || r.members != nil {
		return r.startAgain(ctx, s, i, minHealthy, limit)
	}

	isOpen := false
	open := func() {
		if !isOpen {
			isOpen = true
			r.reopenPorts(ctx, i)
		}
	}
	s.OnPass = open
	s.OnFail = func() {
		if !isOpen && r.listensOnTargets(ctx, i) {
			open()
		}
	}
	return r.startAgain(ctx, s, i, minHealthy, limit)
}

// listensOnTargets reports whether an instance listens behind one of its published ports.
func (r *run) listensOnTargets(ctx context.Context, i *inventory.Instance) bool {
	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	open, _ := sockets.Open(ctx, r.Incus, i.Name) // without the right to read them, the ports open after the gate
	return slices.ContainsFunc(app.PortsOf(i.Config), func(p app.Published) bool {
		return slices.Contains(open.TCP, p.Target) || slices.Contains(open.UDP, p.Target)
	})
}

// startAgain starts an existing instance and waits until it passes the checks of s. It returns the instance and the time it became healthy.
func (r *run) startAgain(ctx context.Context, s *health.Monitored, i *inventory.Instance,
	minHealthy, limit time.Duration,
) (*inventory.Instance, time.Time, error) {
	r.log(ctx, "start "+i.Name+" again", nil)
	r.router.Hide(i) // until the instance is healthy
	if i.Frozen() {
		if err := r.instances.Unfreeze(ctx, i.Name); err != nil {
			return nil, time.Time{}, fmt.Errorf("could not unfreeze %s: %w", i.Name, err)
		}
	} else {
		r.router.TryRefresh(ctx, i)
		if err := r.instances.Start(ctx, i.Name); err != nil {
			return nil, time.Time{}, fmt.Errorf("could not start %s: %w", i.Name, err)
		}
	}
	s.Name = i.Name
	s.Started = true
	s.Urgent = true
	deadline := r.Clock.Now().Add(limit)
	if r.members != nil {
		if err := r.members.Join(ctx, i.Tags.Replica, s, deadline); err != nil {
			return nil, time.Time{}, err
		}
	}
	passed, err := r.gate().Pass(ctx, s, gate.Limits{MinHealthy: minHealthy, Limit: limit, Deadline: deadline})
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("%s was started again but is not healthy: %w", i.Name, err)
	}
	r.gate().RecordPass(s)
	r.router.Reset(i.Name)
	r.router.TryRefresh(ctx, s.Seen) // the replicas of its upstreams may have changed during the start
	s.Seen.Mounts = i.Mounts         // only a read of the whole App tells which volumes are local to a node
	return s.Seen, passed.Since, nil
}
