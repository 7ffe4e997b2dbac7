// Package gate has what a started instance must pass, with the restarts that Docker would give it.
package gate

import (
	"context"
	"errors"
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
	Turn      *schedule.App
	Warn      func(title, format string, args ...any)
}

// Limits say how long an instance must be healthy, and by when.
type Limits struct {
	MinHealthy time.Duration
	Limit      time.Duration // that Deadline stands for in messages
	Deadline   time.Time
	Retries    int // how often its program may exit before it is healthy
}

// Passage is how an instance has passed.
type Passage struct {
	Since time.Time // it has been healthy
	Exits int       // of its program, that count against Limits.Retries
}

// Pass waits until an instance has passed. It starts a program again that exits before it has been healthy. An exit is free while a loose
// upstream is not ready.
func (g Gate) Pass(ctx context.Context, s *health.Monitored, l Limits) (p Passage, err error) {
	clock := g.Instances.Clock
	for starts := 1; ; starts++ {
		p.Since, err = g.Checker.Await(ctx, s, l.MinHealthy, l.Limit, l.Deadline)
		if err == nil && starts > 1 {
			g.Warn("Started again", "the program of %s exited before it was healthy, and became healthy at start number %d.", s.Name, starts)
		}
		early := g.Turn.IsEarly()
		exitedAtStart := errors.Is(err, health.ErrExited) && !g.Checker.Proven(s)
		hasTries := early || p.Exits < l.Retries
		if !exitedAtStart || !hasTries || !clock.Now().Before(l.Deadline) {
			return p, err
		}
		g.Instances.Log(ctx, s.Name+" has exited; start it again", app.IsStep())
		g.Turn.RecordExit()
		if early {
			l.Deadline = g.awaitLoose(ctx, l)
		} else {
			p.Exits++
			g.Turn.AwaitNeighbours(ctx)
		}
		s.Restarted()
		if err := retry.WhileBusy(ctx, clock, l.Deadline, func() error { return g.Instances.Start(ctx, s.Name) }); err != nil {
			return p, retry.ExplainCancel(err)
		}
	}
}

// awaitLoose waits for the loose upstreams, and returns the deadline from then on. If theirs follows their work, it may end after this one.
func (g Gate) awaitLoose(ctx context.Context, l Limits) time.Time {
	if g.Checker.Work == nil {
		g.Turn.AwaitLoose(ctx, l.Deadline)
		return l.Deadline
	}

	g.Turn.AwaitLoose(ctx, l.Deadline.Add(verdict.WritingLimit))
	return g.Instances.Clock.Now().Add(l.Limit)
}

// RecordPass tells the Apps that wait for an instance if its check proves only that it runs.
func (g Gate) RecordPass(s *health.Monitored) {
	if !g.Checker.Checked(s) && s.Seen.Running() {
		g.Turn.RecordUnchecked(s.Name)
	}
}

// TimeForGuess returns how long new instances may take to listen on a guessed port before the gate does without it; 0 if they must listen.
func (g Gate) TimeForGuess(ctx context.Context, want plan.Request, seen inventory.App) time.Duration {
	limit := min(retry.GuessTimeout, (want.Rollout.HealthyDeadline-want.Rollout.MinHealthyTime)/2)
	if want.Start.Listens {
		limit = 0
	}
	for _, replica := range seen.Replicas {
		switch i := replica.Active; {
		case i == nil:
		case i.Config[app.KeyUnanswered] == "":
			limit = 0
		case !i.Running():
		case g.Checker.ListensNow(ctx, i):
			limit = 0
			_ = g.Instances.Tag(ctx, i.Name, i.Description, map[string]string{app.KeyUnanswered: ""}) // the next apply tries again
		default:
			limit = min(limit, time.Second)
		}
	}
	return limit
}
