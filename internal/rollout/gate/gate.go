// Package gate runs the health gate of a started instance: the period for which its health checks must pass before it may be promoted. Package health
// does the checking. This package adds the restarts that Docker would give to a program that exits while it is starting.
package gate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/schedule"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Gate is the health gate of one App.
type Gate struct {
	Checker   *health.Checker
	Instances *instance.Client
	Schedule  *schedule.App // coordinates the start with the other Apps of the rollout

	Start func(ctx context.Context, name string) error // starts an instance whose program has exited
}

// Limits specifies for how long an instance must be healthy, and how much time and how many restarts it gets to achieve that.
type Limits struct {
	MinHealthy time.Duration
	Limit      time.Duration // length of the period that ends at Deadline, as shown in messages
	Deadline   time.Time
	Retries    int // how often the program is restarted if it exits before it is healthy
}

// Passage describes how an instance passed its gate.
type Passage struct {
	Since time.Time // when the instance became healthy
	Exits int       // number of exits of the program that counted against Limits.Retries
}

// Pass waits until an instance has passed its health gate, and restarts the instance if its program exits before it has ever been healthy.
//
// An exit does not count against Limits.Retries while a loose upstream is not ready. A loose upstream is a dependency that this App did not wait for,
// because it may itself become healthy only once this App runs. The Passage is filled in even after an error.
func (g Gate) Pass(ctx context.Context, target *health.Monitored, limits Limits) (passage Passage, err error) {
	clock := g.Instances.Clock
	for starts := 1; ; starts++ {
		passage.Since, err = g.Checker.Await(ctx, target, limits.MinHealthy, limits.Limit, limits.Deadline)
		if err == nil && starts > 1 {
			g.Instances.Log(ctx, fmt.Sprintf("%s became healthy at start number %d", target.Name, starts), app.StepLogFields())
		}

		isUpstreamPending := g.Schedule.HasUnreadyLoose()
		exitedAtStart := errors.Is(err, health.ErrExited) && !g.Checker.HasPassedCheck(target) // it has never passed a real health check
		mayRetry := isUpstreamPending || passage.Exits < limits.Retries
		if !exitedAtStart || !mayRetry || !clock.Now().Before(limits.Deadline) {
			return passage, err
		}

		g.Instances.Log(ctx, target.Name+" has exited; start it again", app.StepLogFields())
		g.Schedule.RecordExit() // other Apps that are about to restart may be waiting for the outcome of this start
		if isUpstreamPending {
			limits.Deadline = g.awaitLooseUpstreams(ctx, limits)
		} else {
			passage.Exits++
			g.Schedule.AwaitNeighbours(ctx) // the program may have exited because another App was still starting
		}

		target.Restarted()
		if err := retry.WhileBusy(ctx, clock, limits.Deadline, func() error { return g.Start(ctx, target.Name) }); err != nil {
			return passage, retry.ExplainCancel(err)
		}
	}
}

// awaitLooseUpstreams waits until the loose upstreams are ready, and returns the gate's deadline from then on. Normally the wait ends at the deadline,
// which stays the same.
//
// If Checker.MeasureWork is set, an upstream that is visibly working, for example on a migration, gets up to verdict.WritingLimit to become healthy. The
// wait is then longer by that much, and this gate gets its full time again afterwards.
func (g Gate) awaitLooseUpstreams(ctx context.Context, limits Limits) time.Time {
	if g.Checker.MeasureWork == nil {
		g.Schedule.AwaitLoose(ctx, limits.Deadline)
		return limits.Deadline
	}

	g.Schedule.AwaitLoose(ctx, limits.Deadline.Add(verdict.WritingLimit))
	return g.Instances.Clock.Now().Add(limits.Limit)
}

// RecordPass informs the dependent Apps if an instance has no health check, and so has passed only because it keeps running. Such an instance may not
// be serving yet, so they wait for it to listen on a port.
func (g Gate) RecordPass(target *health.Monitored) {
	if !g.Checker.HasRealCheck(target) && target.Seen.Running() {
		g.Schedule.RecordUnchecked(target.Name)
	}
}

// TimeForGuess returns how long the gate waits for new instances to listen on a guessed port before it gives up on that check. The provider guesses a
// port if neither the user nor the image defines a health check.
//
// A result of 0 means that the gate never gives up, because the port is known to be right: it is no guess, or a current instance has listened on it.
func (g Gate) TimeForGuess(ctx context.Context, want plan.Request, seen inventory.App) time.Duration {
	// Use at most half of the time that the deadline leaves for starting, so that the instance can still pass the gate without the port.
	limit := min(retry.GuessTimeout, (want.Rollout.HealthyDeadline-want.Rollout.MinHealthyTime)/2)
	if mustListen := want.Start.Listens; mustListen {
		limit = 0
	}

	// Learn from the current instances. An instance that was promoted although it never listened on the guessed port has the tag app.KeyUnanswered.
	for _, replica := range seen.Replicas {
		switch i := replica.Active; {
		case i == nil:
		case i.Config[app.KeyUnanswered] == "": // the instance answered on the port during its own gate
			limit = 0
		case !i.Running(): // a stopped instance shows nothing about the port
		case g.Checker.ListensNow(ctx, i): // it has begun to listen since then
			limit = 0
			// The empty value removes the tag. If that fails, the next apply tries again.
			_ = g.Instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyUnanswered: ""})
		default: // the running instance still doesn't listen, so its successor probably won't either
			limit = min(limit, time.Second)
		}
	}
	return limit
}
