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

// This file runs the health gate of a new instance: the instance must pass its health checks for min_healthy_time, see its volumes and files, and
// find its database before it can be promoted.
//
// Of a replica, rep.Current is the old instance, or nil if there is none, and rep.next is the new instance with the state of its checks.

func (r *run) healthGate() gate.Gate {
	return gate.Gate{Checker: r.checker, Instances: r.instances, Schedule: r.turn}
}

// gateWarnings returns the plan's warnings about how the App's new instances will be checked. found is their image. It returns nothing for a
// service, because a stack reports this for all its services together.
func (r *run) gateWarnings(ctx context.Context, found image.Image) []inventory.Problem {
	if r.want.App.IsService() || !r.plan.Has(plan.Create, plan.Replace) {
		return nil
	}
	return health.Update{
		Kind: r.kind, App: r.want.App, Image: found.Config, Pages: r.engine.BaselinePages(ctx, r.asPlanned())[r.appName],
		Replaces: r.plan.Has(plan.Replace), HasDowntime: r.plan.Downtime != "",
	}.Warnings()
}

// awaitHealthy waits until the new instance has passed its health gate.
func (r *run) awaitHealthy(ctx context.Context, rep *replica) error {
	if rep.stage >= healthy {
		return nil
	}
	if err := r.admitNew(ctx, rep); err != nil {
		return err
	}
	if err := r.Clock.Sleep(ctx, retry.FirstCheckDelay); err != nil {
		return retry.ExplainCancel(err)
	}

	next, policy := &rep.next, r.want.Rollout
	// Expect an Incus agent in the new instance if there is an old instance, unless that one is running without an agent.
	next.NeedsAgent = rep.Current != nil && (rep.Current.Agent || !rep.Current.Running())
	next.StartupTimeout = r.want.Start.Patience // how long the checks may fail before the first one passes
	// If neither the user nor the image defines a health check, the gate checks a guessed port. It gives up on that port after r.guessFor, if set.
	if r.guessFor > 0 {
		next.GuessUntil = r.Clock.Now().Add(r.guessFor)
	}
	limits := gate.Limits{MinHealthy: policy.MinHealthyTime, Limit: policy.HealthyDeadline, Deadline: rep.deadline, Retries: r.startRetries(rep)}
	if r.servesEarly() {
		limits.MinHealthy = 0
	}

	passed, gateErr := r.passGate(ctx, rep, limits)
	if err := r.checkMounts(ctx, rep, gateErr); err != nil { // this also returns gateErr
		return err
	}
	if err := r.checkDatabase(ctx, rep); err != nil {
		return err
	}

	if next.Agentless {
		r.warn("Boot not confirmed", "virtual machine %s is running, but no Incus agent responded, so the provider can't check whether its image "+
			"has booted. Set the argument health to check this.", rep.Instance)
	}
	wasToldBefore := rep.Current != nil && rep.Current.Config[app.KeyUnanswered] != ""
	// BaselinePages has the old version's responses to HTTP requests. If any of them worked, the guessed port was not the only check.
	if guessedPort := next.GivenUpPort; guessedPort != 0 && len(next.BaselinePages.Working()) == 0 && !wasToldBefore {
		r.warn("Port is unused", "%s doesn't listen on port %d, so it counts as healthy because it keeps running. "+
			"A version that runs but doesn't work is not rolled back. Give it a health check.", rep.Instance, guessedPort)
	}

	rep.stage = healthy
	rep.healthySince = passed.Since
	rep.retried = passed.Exits > 0
	return nil
}

// passGate runs the health checks of the gate. PostgreSQL repairs its indexes after its first passing check, before the Apps that wait for it start.
func (r *run) passGate(ctx context.Context, rep *replica, limits gate.Limits) (gate.Passage, error) {
	next := &rep.next
	if !r.mayHaveWrongIndexes(rep) {
		return r.healthGate().Pass(ctx, next, limits)
	}

	onPass, untilFirstPass := next.OnPass, limits
	next.OnPass, untilFirstPass.MinHealthy = nil, 0
	first, err := r.healthGate().Pass(ctx, next, untilFirstPass)
	next.OnPass = onPass
	began := r.Clock.Now()
	if err == nil {
		err = r.repairIndexes(ctx, rep)
	}
	if err != nil {
		return first, err
	}

	limits.Deadline = r.Clock.Now().Add(max(limits.Deadline.Sub(began), limits.MinHealthy+r.want.Health.Interval)) // a rebuild may take long
	passed, err := r.healthGate().Pass(ctx, next, limits)
	passed.Exits += first.Exits
	return passed, err
}

// servesEarly reports whether the new instance gets clients after its first passing check, and is monitored for min_healthy_time afterwards. This is
// safe if the update can't touch any data, because a rollback then discards nothing that clients have written.
func (r *run) servesEarly() bool {
	touchesNoData := r.want.LeavesData()
	return touchesNoData && (len(r.want.App.Ports) > 0 || r.want.Endpoint != nil)
}

// startRetries returns how often a new instance is restarted if it exits during its health gate. An instance that starts on existing data gets a
// single attempt, because a failed migration may look complete at the second start. The exception is an instance whose predecessor also needed a
// retry.
func (r *run) startRetries(rep *replica) int {
	const defaultRetries = 2

	old := rep.Current
	isCluster := r.members != nil
	// Incus doesn't restart the instance, and the request doesn't ask for another start either.
	hasRestartsOff := !r.want.Start.Retry && r.site.Boot.Restart(rep.want.Spec) == "false"
	// Existing data is snapshotted before the start, in rep.point or rep.found. So without such snapshots, the volumes are new.
	startsWithoutData := old == nil && len(rep.point.Volumes)+len(rep.found.Volumes) == 0
	oldNeededRetry := old != nil && old.Config[app.KeyRetried] != ""
	switch {
	case !r.image.IsOCI, isCluster, hasRestartsOff:
		return 0
	case r.want.Start.Tries > 0: // the data is a copy (from a backup, or for a rehearsal), and the request sets the number of attempts
		return r.want.Start.Tries - 1
	case startsWithoutData, oldNeededRetry:
		return defaultRetries
	}
	return 0
}

// checkMounts returns an error if the new instance doesn't see its volumes or files, for example because another mount hides them. gateErr is the
// result of the health checks. If they have failed, a hidden volume or file may be the cause, so both errors are returned.
func (r *run) checkMounts(ctx context.Context, rep *replica, gateErr error) error {
	// A failure is diagnosed only if it is a verdict of the gate (GateError), and the instance has been read from Incus (Seen).
	cannotDiagnose := gateErr != nil && (!errors.As(gateErr, new(health.GateError)) || rep.next.Seen == nil)
	mayHaveExited := gateErr == nil && rep.next.App.Config[app.KeyExitPolicy] != "" // the tag allows the program to exit
	if cannotDiagnose || mayHaveExited {
		return gateErr
	}
	if gateErr != nil && !rep.next.Seen.Running() {
		return r.instances.ExplainExit(ctx, rep.next.Name, gateErr)
	}

	hidden, err := mount.FindWithRetries(ctx, r.Incus, r.Clock, rep.next.Seen, rep.want.Spec.AllFiles())
	switch {
	case len(hidden) > 0:
		return errors.Join(refusedError{mount.Join(hidden)}, gateErr)
	case gateErr != nil || err == nil: // the gate's own failure takes precedence over a failed search
		return gateErr
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its mounts: %w", err)
	}
	// A permanent error is only a warning. For example, the client may not be allowed to read the instance's files over SFTP.
	r.warn(mount.Unchecked, "could not check that %s sees its volumes and files: %s.", rep.next.Name, err)
	return nil
}
