package rollout

import (
	"cmp"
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

// starter starts the existing instances of an App, and waits until they are healthy. These are old instances in a rollback
// (startOldVersion), and instances that an update stops but keeps (startCurrent).
type starter struct {
	*run
	gate    gate.Gate // its Start also makes the first start
	retries int       // see gate.Limits
}

func starterOf(r *run) starter { return starter{run: r, gate: r.healthGate()} }

// startOldVersion starts an old instance and waits until it is healthy. Every operation that returns an App to an earlier state starts its instances this
// way. It returns the instance and the time at which it became healthy.
//
// The instance may pass the health check of either the previous or the new configuration, since either check may be wrong. The timeout is that of a rollback,
// which may be longer than the deadline of a new instance.
func (s starter) startOldVersion(ctx context.Context, old *inventory.Instance) (*inventory.Instance, time.Time, error) {
	target := &health.Monitored{App: s.want.AppOf(old.Tags.Replica)}
	switch previous := s.want.OldApp(old.Tags.Replica); {
	case old.Tags.Upgrade != "": // the instance is part of a database's major upgrade
		target.App, target.App.Health = previous, nil // the user's health check may need standbys that haven't started yet
	case !reflect.DeepEqual(previous, target.App):
		target.Previous = &previous
	}

	const minHealthy = 0 // one passing check is enough
	return s.startWithPorts(ctx, target, old, minHealthy, s.want.Rollout.RollbackTimeout())
}

// startCurrent starts a replica's existing instance, and waits until it passes the health gate of configuration a. One passing check is enough if the
// rollout itself has stopped the instance temporarily.
func (s starter) startCurrent(ctx context.Context, a renderer.App, rep *replica) (*inventory.Instance, error) {
	if rep.startsUnchecked {
		running := *rep.Current
		running.State = inventory.Running
		return &running, s.startOrUnfreeze(ctx, rep.Current)
	}

	minHealthy := s.want.Rollout.MinHealthyTime
	if stoppedByRollout := rep.paused; stoppedByRollout {
		minHealthy = 0
	}
	// As with a new instance, the health gate restarts the program instead of Incus, whose restarts would hide the exits until the deadline. The
	// version is unchanged, so a further start can't hide a failed migration.
	keepsRestartsOff := rep.paused && s.members == nil && app.IsTrue(rep.Current.Config[renderer.RestartKey])
	if keepsRestartsOff {
		s.gate.Start, s.retries = s.instances.StartOnce, defaultRetries
	}
	rep.restarted = s.newCheckTarget(a, rep.Current)
	rep.restarted.NeedsAddress = true

	start := s.startWithPorts
	if s.closed { // the update has closed the published ports, and opens them itself after all health gates have passed
		start = s.startExisting
	}
	now, _, err := start(ctx, rep.restarted, rep.Current, minHealthy, s.want.Rollout.HealthyDeadline)
	if keepsRestartsOff {
		err = cmp.Or(err, s.confirmStart(ctx, rep.Current.Name))
	}
	return now, err
}

// confirmStart lets Incus restart an instance again. That is also needed after a failure, because a rollback may leave the instance running.
func (s starter) confirmStart(ctx context.Context, name string) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	if err := retry.WhileTemporary(ctx, s.Clock, func() error { return s.instances.ConfirmStart(ctx, name) }); err != nil {
		return fmt.Errorf("could not turn on the restarts of %s: %w", name, err)
	}
	return nil
}

// newCheckTarget returns the state with which a health.Checker checks an existing instance. An instance with an outdated configuration may also pass
// the previous health check.
func (r *run) newCheckTarget(a renderer.App, i *inventory.Instance) *health.Monitored {
	s := &health.Monitored{Name: i.Name, App: a, Started: true, IsReplicaDown: true}
	if r.plan.Outdated(i) {
		s.Previous = new(r.want.OldApp(i.Tags.Replica))
	}
	return s
}

// resumeStopped calls startOldVersion for each replica that shouldResume selects, and continues after a failure. It does nothing if the App is a job that has
// finished (r.want.Ended), because its instances are then meant to stay stopped.
func (s starter) resumeStopped(ctx context.Context, shouldResume func(*replica) bool) error {
	var errs []error
	for _, rep := range s.replicas {
		if rep.Current == nil || s.want.Ended || !shouldResume(rep) {
			continue
		}
		now, _, err := s.startOldVersion(ctx, rep.Current)
		if errs = append(errs, err); err == nil {
			rep.resume(now) // only records the running instance
		}
	}
	return errors.Join(errs...)
}

// startWithPorts is like startExisting, but also opens the instance's published ports as soon as it listens, because the instance or other services
// may need those ports to become healthy. Until then, clients keep waiting. The ports of a cluster's member are not opened early.
func (s starter) startWithPorts(ctx context.Context, target *health.Monitored, i *inventory.Instance,
	minHealthy, timeout time.Duration,
) (*inventory.Instance, time.Time, error) {
	if len(app.PortsOf(i.Config)) == 0 || s.members != nil {
		return s.startExisting(ctx, target, i, minHealthy, timeout)
	}

	isOpen := false
	open := func() {
		if !isOpen {
			isOpen = true
			s.reopenPorts(ctx, i)
		}
	}
	// These hooks run after each health check. A pass proves that the instance listens; after a failure, look at its sockets.
	target.OnPass = open
	target.OnFail = func() {
		if !isOpen && s.listensOnPublishedPort(ctx, i) {
			open()
		}
	}
	return s.startExisting(ctx, target, i, minHealthy, timeout)
}

// listensOnPublishedPort reports whether an instance listens on any port to which a published port of the host is forwarded.
func (s starter) listensOnPublishedPort(ctx context.Context, i *inventory.Instance) bool {
	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	open, _ := sockets.Open(ctx, s.Incus, i.Name) // if the client may not read the sockets, the ports open when a health check passes
	return slices.ContainsFunc(app.PortsOf(i.Config), func(p app.Published) bool {
		return slices.Contains(open.TCP, p.Target) || slices.Contains(open.UDP, p.Target)
	})
}

// startExisting starts or unfreezes instance i, and waits until it has passed its health checks for minHealthy. target says how to check i, and receives
// its latest state in target.Seen. startExisting returns that state, and the time at which the instance became healthy.
func (s starter) startExisting(ctx context.Context, target *health.Monitored, i *inventory.Instance,
	minHealthy, timeout time.Duration,
) (*inventory.Instance, time.Time, error) {
	s.router.Hide(i) // keep dependent Apps from using the instance until it is healthy
	if err := s.startOrUnfreeze(ctx, i); err != nil {
		return nil, time.Time{}, err
	}

	target.Name = i.Name
	target.Started = true
	target.IsReplicaDown = true // the replica is down, so check it more often
	deadline := s.Clock.Now().Add(timeout)
	if err := admissionOf(s.run).admit(ctx, target, deadline); err != nil { // its address may be unknown or new
		return nil, time.Time{}, err
	}
	if s.members != nil {
		if err := s.members.Join(ctx, i.Tags.Replica, target, deadline); err != nil {
			return nil, time.Time{}, err
		}
		if err := s.members.CheckStarted(ctx, i.Tags.Replica, i.Name); err != nil {
			return nil, time.Time{}, err
		}
	}

	passed, err := s.gate.Pass(ctx, target, gate.Limits{MinHealthy: minHealthy, Limit: timeout, Deadline: deadline, Retries: s.retries})
	if err != nil {
		return nil, time.Time{}, fmt.Errorf("%s was started again but is not healthy: %w", i.Name, err)
	}

	s.gate.RecordPass(target)
	s.router.ResetOverrides(i.Name)                // undoes Hide
	s.router.TryRefreshUpstreams(ctx, target.Seen) // the replicas of its upstreams may have changed during the start
	target.Seen.Mounts = i.Mounts                  // keep these, because only a read of the whole App shows which volumes are local to a node
	return target.Seen, passed.Since, nil
}

func (s starter) startOrUnfreeze(ctx context.Context, i *inventory.Instance) error {
	s.log(ctx, "start "+i.Name+" again", nil)
	if i.Frozen() {
		if err := s.instances.Unfreeze(ctx, i.Name); err != nil {
			return fmt.Errorf("could not unfreeze %s: %w", i.Name, err)
		}
		return nil
	}

	s.router.TryRefreshUpstreams(ctx, i) // write the current addresses of its upstreams, the Apps that it depends on, to its files
	if err := s.gate.Start(ctx, i.Name); err != nil {
		return fmt.Errorf("could not start %s: %w", i.Name, err)
	}
	return nil
}
