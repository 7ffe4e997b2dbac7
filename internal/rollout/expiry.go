package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// A client that authenticates with an OIDC token loses access to the server when the token expires, and could then not even roll back. This file
// rejects a rollout that can't finish in time, and cancels a slow rollout while there is still time for the rollback.

// rollbackReserve is the part of a token's lifetime that is reserved for a rollback.
const rollbackReserve = 2 * time.Minute

const renewTokenAdvice = "Get a new oidc_token and apply again. If its lifetime is too short for the rollout, use a client certificate."

// tokenLifetime returns the remaining lifetime of the client's token, and how much of it to reserve for a rollback. Both are 0 if the expiry can be
// ignored, for example because the rollout creates no instance.
func (g *group) tokenLifetime() (left, reserve time.Duration) {
	left = g.engine.TokenExpiry.Sub(g.Clock.Now())
	creates := slices.ContainsFunc(g.runs, func(r *run) bool { return r.plan.Has(plan.Create, plan.Replace) })
	// A token that appears to have expired is ignored, because the server has just accepted it. Either the server doesn't check the expiry, or the
	// clocks differ.
	if left <= 0 || !creates {
		return 0, 0
	}

	reserve = rollbackReserve
	for _, r := range g.runs {
		reserve += r.want.App.Lifecycle.StopTimeout // a cancellation doesn't interrupt a stop
	}
	return left, reserve
}

// checkExpiry returns an error if the token expires before even the fastest rollout and its rollback could finish. Otherwise it sets g.cancelAt to
// the time at which the rollout must be cancelled.
func (g *group) checkExpiry() error {
	left, reserve := g.tokenLifetime()
	if left == 0 {
		return nil
	}

	needed := reserve
	for _, r := range g.runs {
		needed += shortestRollout(r.want.DesiredState, r.plan)
	}
	if left <= needed {
		failure := g.unchangedFailure(ErrToken, "start the rollout", fmt.Errorf("the OIDC token expires in %s, but the rollout needs more than %s, "+
			"including the time for a rollback", retry.Text(left.Round(time.Second)), retry.Text(needed)))
		failure.Advice = renewTokenAdvice
		return failure
	}

	// Context deadlines use the real clock, not the engine's.
	g.cancelAt = time.Now().Add(left - reserve)
	return nil
}

// withTokenDeadline calls do with a context that is cancelled at g.cancelAt, which leaves time to roll back before the token expires.
func (g *group) withTokenDeadline(ctx context.Context, do func(context.Context) error) error {
	if g.cancelAt.IsZero() {
		return do(ctx)
	}

	expires := fmt.Errorf("the OIDC token expires at %s, and the time until then is kept for a rollback: %w",
		g.engine.TokenExpiry.UTC().Format(time.RFC3339), context.DeadlineExceeded)
	ctx, stop := context.WithDeadlineCause(ctx, g.cancelAt, expires)
	defer stop()

	err := do(ctx)
	var failure *Failure
	if errors.As(err, &failure) && cancelled(ctx, err) && errors.Is(context.Cause(ctx), expires) {
		failure.Advice = renewTokenAdvice
	}
	return err
}

// shortestRollout returns a lower bound for the duration of a plan: the time spent in health gates if each instance is healthy at once.
func shortestRollout(want plan.DesiredState, p plan.Plan) time.Duration {
	replaced := len(slices.DeleteFunc(slices.Clone(p.Tasks), func(t plan.Task) bool { return t.Action != plan.Replace }))
	parallel := want.Rollout.Parallel(want.Replicas, len(p.Tasks))
	rounds := (replaced + parallel - 1) / parallel
	return time.Duration(max(rounds, 1)) * want.Rollout.MinHealthyTime
}
