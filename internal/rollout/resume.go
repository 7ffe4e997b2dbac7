package rollout

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// resume starts an old instance, and waits until it passes its own health check. That may take longer than a new instance would get. It returns
// the instance, and when it became healthy. Whatever returns an App to an earlier state starts its instances here.
func (r *run) resume(ctx context.Context, old *inventory.Instance, minHealthy time.Duration) (*inventory.Instance, time.Time, error) {
	a := r.want.OldApp(old.Tags.Replica)
	if r.plan.Outdated(old) {
		a = r.want.AppOf(old.Tags.Replica) // restart adds the previous check
	}
	if old.Tags.Upgrade != "" {
		a.Health = nil // the user's health check may need standbys that haven't started yet
	}
	return r.restart(ctx, a, old, minHealthy, r.want.Rollout.RollbackLimit())
}

// resumeStopped resumes the instances of the replicas that are stopped and should run, unless the App has ended. One failure doesn't hold up the others.
func (r *run) resumeStopped(ctx context.Context, should func(*replica) bool) error {
	var errs []error
	for _, rep := range r.replicas {
		if rep.Current == nil || r.want.Ended || !should(rep) {
			continue
		}
		now, _, err := r.resume(ctx, rep.Current, 0)
		if errs = append(errs, err); err == nil {
			rep.resume(now)
		}
	}
	return errors.Join(errs...)
}

// restart starts an existing instance and waits until it passes the health check of App a. It returns the instance and the time it
// became healthy.
func (r *run) restart(ctx context.Context, a renderer.App, i *inventory.Instance, minHealthy, limit time.Duration) (*inventory.Instance, time.Time, error) {
	r.log(ctx, "start "+i.Name+" again", nil)
	r.router.Hide(i) // until the instance is healthy
	if i.Frozen {
		if err := r.instances.Unfreeze(ctx, i.Name); err != nil {
			return nil, time.Time{}, fmt.Errorf("could not unfreeze %s: %w", i.Name, err)
		}
	} else {
		r.router.TryRefresh(ctx, i)
		if err := r.instances.Start(ctx, i.Name); err != nil {
			return nil, time.Time{}, fmt.Errorf("could not start %s: %w", i.Name, err)
		}
	}
	s := &health.Subject{Name: i.Name, App: a, Started: true, Urgent: true}
	if r.plan.Outdated(i) {
		s.Previous = new(r.want.OldApp(i.Tags.Replica))
	}
	deadline := r.Clock.Now().Add(limit)
	if r.members != nil {
		if err := r.members.Join(ctx, i.Tags.Replica, s, deadline); err != nil {
			return nil, time.Time{}, err
		}
	}
	since, err := r.checker.Await(ctx, s, minHealthy, limit, deadline)
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("%s was started again but is not healthy: %w", i.Name, err)
	}
	r.router.Reset(i.Name)
	r.router.TryRefresh(ctx, s.Seen) // the replicas of its upstreams may have changed during the start
	s.Seen.Mounts = i.Mounts         // only a read of the whole App tells which volumes are local to a node
	return s.Seen, since, nil
}
