package rollout

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/database"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/gate"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/mount"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file runs the health gate of a new instance: the instance must pass its health checks for min_healthy_time, see its volumes and files, and
// find its database before it can be promoted.
//
// Of a replica, rep.Current is the old instance, or nil if there is none, and rep.next is the new instance with the state of its checks.

// gating takes a replica's new instance through its health gate.
type gating struct {
	*run
	rep *replica

	healthySince time.Time // when the instance last became healthy
	retried      bool      // see app.KeyRetried
}

func (r *run) healthGate() gate.Gate {
	return gate.Gate{Checker: r.checker, Instances: r.instances, Schedule: r.turn, Start: r.instances.Start}
}

// awaitHealthy waits until the new instance has passed its health gate.
func (g *gating) awaitHealthy(ctx context.Context) error {
	rep := g.rep
	if rep.reached >= healthy {
		return nil
	}
	if err := admissionOf(g.run).admitNew(ctx, rep); err != nil {
		return err
	}
	if err := g.Clock.Sleep(ctx, retry.FirstCheckDelay); err != nil {
		return retry.ExplainCancel(err)
	}

	next, policy := &rep.next, g.want.Rollout
	// Expect an Incus agent in the new instance if there is an old instance, unless that one is running without an agent.
	next.NeedsAgent = rep.Current != nil && (rep.Current.Agent || !rep.Current.Running())
	next.StartupTimeout = g.want.Start.Patience // how long the checks may fail before the first one passes
	// If neither the user nor the image defines a health check, the gate checks a guessed port. It gives up on that port after g.guessFor, if set.
	if g.guessFor > 0 {
		next.GuessUntil = g.Clock.Now().Add(g.guessFor)
	}
	limits := gate.Limits{MinHealthy: policy.MinHealthyTime, Limit: policy.HealthyDeadline, Deadline: rep.deadline, Retries: g.startRetries()}
	if g.servesEarly() {
		limits.MinHealthy = 0
	}

	passed, gateErr := g.passGate(ctx, limits)
	if err := g.checkMounts(ctx, gateErr); err != nil { // this also returns gateErr
		return err
	}
	if err := g.checkDatabase(ctx); err != nil {
		return err
	}

	if next.Agentless {
		g.warn("Boot not confirmed", "virtual machine %s is running, but no Incus agent responded, so the provider can't check whether its image "+
			"has booted. Set the argument health to check this.", rep.Instance)
	}
	wasToldBefore := rep.Current != nil && rep.Current.Config[app.KeyUnanswered] != ""
	// BaselinePages has the old version's responses to HTTP requests. If any of them worked, the guessed port was not the only check.
	if guessedPort := next.GivenUpPort; guessedPort != 0 && len(next.BaselinePages.Working()) == 0 && !wasToldBefore {
		g.warn("Port is unused", "%s doesn't listen on port %d, so it counts as healthy because it keeps running. "+
			"A version that runs but doesn't work is not rolled back. Give it a health check.", rep.Instance, guessedPort)
	}

	rep.reached = healthy
	g.healthySince = passed.Since
	g.retried = passed.Exits > 0
	return nil
}

// passGate runs the health checks of the gate. PostgreSQL repairs its indexes after its first passing check, before the Apps that wait for it start.
func (g *gating) passGate(ctx context.Context, limits gate.Limits) (gate.Passage, error) {
	next := &g.rep.next
	if !g.rep.indexes.mayHaveWrongIndexes() {
		return g.healthGate().Pass(ctx, next, limits)
	}

	onPass, untilFirstPass := next.OnPass, limits
	next.OnPass, untilFirstPass.MinHealthy = nil, 0
	first, err := g.healthGate().Pass(ctx, next, untilFirstPass)
	next.OnPass = onPass
	began := g.Clock.Now()
	if err == nil {
		err = g.rep.indexes.repairIndexes(ctx)
	}
	if err != nil {
		return first, err
	}

	limits.Deadline = g.Clock.Now().Add(max(limits.Deadline.Sub(began), limits.MinHealthy+g.want.Health.Interval)) // a rebuild may take long
	passed, err := g.healthGate().Pass(ctx, next, limits)
	passed.Exits += first.Exits
	return passed, err
}

// servesEarly reports whether the new instance gets clients after its first passing check, and is monitored for min_healthy_time afterwards. This is
// safe if the update can't touch any data, because a rollback then discards nothing that clients have written.
func (r *run) servesEarly() bool {
	touchesNoData := r.want.LeavesData()
	return touchesNoData && (len(r.want.App.Ports) > 0 || r.want.Endpoint != nil)
}

// defaultRetries is how often a health gate restarts a program that exits, if that can do no harm.
const defaultRetries = 2

// startRetries returns how often a new instance is restarted if it exits during its health gate. An instance that starts on existing data gets a
// single attempt, because a failed migration may look complete at the second start. The exception is an instance whose predecessor also needed a
// retry.
func (g *gating) startRetries() int {
	rep := g.rep
	old := rep.Current
	isCluster := g.members != nil
	// Incus doesn't restart the instance, and the request doesn't ask for another start either.
	hasRestartsOff := !g.want.Start.Retry && g.site.Boot.Restart(rep.want.Spec) == "false"
	// Existing data is snapshotted before the start, in rep.point or rep.found. So without such snapshots, the volumes are new.
	startsWithoutData := old == nil && len(rep.point.Volumes)+len(rep.found.Volumes) == 0
	oldNeededRetry := old != nil && old.Config[app.KeyRetried] != ""
	switch {
	case !g.image.IsOCI, isCluster, hasRestartsOff:
		return 0
	case g.want.Start.Tries > 0: // the data is a copy (from a backup, or for a rehearsal), and the request sets the number of attempts
		return g.want.Start.Tries - 1
	case startsWithoutData, oldNeededRetry:
		return defaultRetries
	}
	return 0
}

// checkMounts returns an error if the new instance doesn't see its volumes or files, for example because another mount hides them. gateErr is the
// result of the health checks. If they have failed, a hidden volume or file may be the cause, so both errors are returned.
func (g *gating) checkMounts(ctx context.Context, gateErr error) error {
	rep := g.rep
	// A failure is diagnosed only if it is a verdict of the gate (GateError), and the instance has been read from Incus (Seen).
	cannotDiagnose := gateErr != nil && (!errors.As(gateErr, new(health.GateError)) || rep.next.Seen == nil)
	mayHaveExited := gateErr == nil && rep.next.App.Config[app.KeyExitPolicy] != "" // the tag allows the program to exit
	if cannotDiagnose || mayHaveExited {
		return gateErr
	}
	if gateErr != nil && !rep.next.Seen.Running() {
		return g.instances.ExplainExit(ctx, rep.next.Name, gateErr)
	}

	hidden, err := mount.FindWithRetries(ctx, g.Incus, g.Clock, rep.next.Seen, rep.want.Spec.AllFiles())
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
	g.warn(mount.Unchecked, "could not check that %s sees its volumes and files: %s.", rep.next.Name, err)
	return nil
}

// checkDatabase is the last part of a new instance's health gate. It returns an error if the instance has initialized a new database instead of
// opening the existing one. Database clusters and major upgrades are skipped, because their App types check this when they copy or convert the data.
func (g *gating) checkDatabase(ctx context.Context) error {
	candidate := g.rep.next.Seen // the new instance, as last read from Incus
	isDatabaseCluster := g.members != nil
	if isDatabaseCluster || g.plan.Strategy == plan.MajorUpgrade {
		return nil
	}
	if g.image.Config == nil || candidate == nil || !candidate.Running() {
		return nil
	}

	newInstance := database.NewInstance{
		New: candidate, Old: g.rep.planned.Current, ImageEnv: g.image.Config.Env,
		MaxUptime:    g.want.Rollout.HealthyDeadline + time.Minute, // an upper bound on the time since the candidate started
		MayBeEmptyAt: g.want.Start.Empty,                           // the paths at which the user allows a start without data
		IsRestore:    g.returnsTo() != "",                          // the apply goes back to a restore point
	}
	err := retry.WhileTemporary(ctx, g.Clock, func() error { return newInstance.Check(ctx, g.Incus.UseTarget("")) })
	programMayExit := g.rep.next.App.Config[app.KeyExitPolicy] != ""
	switch {
	case errors.Is(err, database.ErrInitialized):
		return refusedError{err}
	case err == nil, programMayExit && !retry.Temporary(err): // the check may have failed only because the program has exited
		return nil
	case ctx.Err() != nil:
		return retry.ExplainCancel(context.Cause(ctx))
	case retry.Temporary(err):
		return fmt.Errorf("could not check its database: %w", err)
	}
	// A permanent error is only a warning. For example, the client may not be allowed to read the instance's files over SFTP.
	g.warn(mount.Unchecked, "could not check that %s has found its database: %s.", candidate.Name, err)
	return nil
}
