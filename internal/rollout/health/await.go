package health

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file contains the loops that wait for an instance: to pass its health gate, to get an address, or to be healthy after a reload.

// progressInterval is how often a health gate logs its progress while nothing changes.
const progressInterval = 5 * time.Second

// GateError means that an instance didn't become healthy.
type GateError struct{ Err error }

func (e GateError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e GateError) Unwrap() error { return e.Err }

// deadlineError matches ErrTimeout in errors.Is, but has its own message.
type deadlineError struct{ error }

func (deadlineError) Is(target error) bool { return target == ErrTimeout }

// Await runs the health gate: it waits until an instance has been healthy for minHealthy without interruption, and returns the time at which the
// instance became healthy.
//
// It gives up at deadline, which is the end of a period of length limit. The deadline is extended while the instances of the rollout make progress, such
// as during a data migration; see deadlineAdjuster.
func (c *Checker) Await(ctx context.Context, s *Monitored, minHealthy, limit time.Duration, deadline time.Time) (time.Time, error) {
	gate, began := Gate{MinHealthy: minHealthy, Deadline: deadline}, c.Reader.Clock.Now()
	gate.OnWait = c.progressLogger(ctx, s.Name, &gate)
	adjuster := c.newDeadlineAdjuster(s.Name, &gate, deadline.Add(-limit), limit)
	// A container also runs its check command by itself, on a schedule that the gate's check shares, so the gate may have to wait for its turn. Limit that
	// wait to a third of the time that the instance has for starting, so that there is time for a second check.
	s.longestWait = max(limit-minHealthy, 0) / 3

	// s.IsReplicaDown means that the replica is down until this instance passes, so it is checked more often.
	nextInterval := func(waited time.Duration) time.Duration {
		interval := c.Interval
		isHealthy := !gate.Since().IsZero()
		switch {
		case isHealthy && s.IsReplicaDown && !c.HasRealCheck(s):
			// Keep checking often: the check only tests that the instance runs, which is cheap, and an exit that goes unnoticed prolongs the downtime.
			return min(interval, retry.CheckInterval/2)
		case isHealthy:
			return interval
		case s.IsReplicaDown && waited < retry.DowntimeCheckFor:
			return min(interval, retry.DowntimeCheckInterval)
		}
		return min(interval, retry.CheckInterval, max(retry.CheckInterval/4, waited)) // short intervals at first, for software that starts quickly
	}

	check := func(ctx context.Context) error {
		unhealthy := c.Check(ctx, s)
		if s.ended { // a job that has exited with status 0 passes at once, because there is nothing left to observe
			gate.MinHealthy = 0
		}
		if unhealthy == nil && s.OnPass != nil {
			s.OnPass()
		}
		if unhealthy != nil && s.OnFail != nil {
			s.OnFail()
		}

		// Most instances become healthy within retry.UnwatchedStart, so the adjuster begins to measure their activity only after that time.
		if unhealthy != nil && !IsTerminal(unhealthy) && c.Reader.Clock.Now().Sub(began) >= retry.UnwatchedStart {
			adjuster.adjust(ctx, verdict.Evidence{IsUnhealthy: true})
		}
		// An instance that has never passed may run out of its startup time, or may not listen on the port that was guessed for its check.
		if hasEverPassed := s.answered; unhealthy != nil && !hasEverPassed && !IsTerminal(unhealthy) {
			return c.handleNeverHealthy(s, c.Reader.Clock.Now().Sub(began), unhealthy)
		}
		return unhealthy
	}

	err := Wait(ctx, c.Reader.Clock, &gate, nextInterval, check)
	switch {
	case err == nil:
		c.Log(ctx, s.Name+" passed its health gate", nil)
		return gate.Since(), nil
	case errors.Is(err, ErrTimeout):
		rule, outcome := "must pass", "the latest one failed"
		if minHealthy > 0 {
			rule += " continuously for " + retry.Text(minHealthy)
		}
		if !gate.Since().IsZero() {
			outcome = fmt.Sprintf("the instance became healthy at %s, less than %s before the deadline",
				gate.Since().UTC().Format(time.RFC3339), retry.Text(minHealthy))
		}
		err = fmt.Errorf("the instance was not ready within %s. Its health checks %s, but %s", adjuster.allowedTimeText(), rule, outcome)
		err = GateError{s.withFirewallAdvice(WithLast(deadlineError{err}, gate.Last()))}
	case IsTerminal(err):
		err = GateError{s.withFirewallAdvice(err)}
	default:
		err = WithLast(retry.ExplainCancel(err), gate.Last())
	}
	return time.Time{}, err
}

// progressLogger returns a function for Gate.OnWait. The function logs whenever the instance becomes healthy or unhealthy, and otherwise once per
// progressInterval.
func (c *Checker) progressLogger(ctx context.Context, instance string, gate *Gate) func(time.Time) {
	var since time.Time                // gate.Since at the last log line; zero for unhealthy
	lastLogged := c.Reader.Clock.Now() // delay the first log line: checks usually fail while the instance starts
	return func(now time.Time) {
		if gate.Since().Equal(since) && now.Sub(lastLogged) < progressInterval {
			return
		}
		lastLogged, since = now, gate.Since()
		if since.IsZero() {
			c.Log(ctx, fmt.Sprintf("%s is not healthy yet, %s left: %s", instance, retry.Seconds(gate.Deadline.Sub(now)), gate.Last()), app.ProgressLogFields())
			return
		}
		c.Log(ctx, fmt.Sprintf("%s is healthy and must stay healthy for another %s", instance, retry.Seconds(gate.MinHealthy-now.Sub(since))),
			app.ProgressLogFields())
	}
}

// AwaitAddress waits until a started instance has an address.
func (c *Checker) AwaitAddress(ctx context.Context, s *Monitored, deadline time.Time) error {
	gate := Gate{Deadline: deadline}
	err := Wait(ctx, c.Reader.Clock, &gate, Every(retry.CheckInterval), func(ctx context.Context) error { return c.HasAddress(ctx, s) })
	switch {
	case err == nil:
		return nil
	case IsTerminal(err):
		return GateError{err}
	case errors.Is(err, ErrTimeout):
		return GateError{WithLast(errors.New("the instance got no address in time"), gate.Last())}
	}
	return WithLast(retry.ExplainCancel(err), gate.Last())
}

// AwaitReload waits until an instance is healthy after it has reloaded its configuration, and then monitors it for the duration settle. This is needed
// because a configuration that the software accepts can still break it.
func (c *Checker) AwaitReload(ctx context.Context, s *Monitored, settle time.Duration) error {
	gate := Gate{Deadline: c.Reader.Clock.Now().Add(retry.ReloadTimeout)}
	err := Wait(ctx, c.Reader.Clock, &gate, Every(retry.CheckInterval), func(ctx context.Context) error { return c.Check(ctx, s) })
	switch {
	case err == nil:
		return c.StaysHealthy(ctx, s, settle, c.Interval)
	case context.Cause(ctx) != nil:
		return WithLast(retry.ExplainCancel(err), gate.Last())
	}
	return fmt.Errorf("it is not healthy with its new configuration; last error: %w", gate.Last())
}
