package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// rollbackReserve is the part of a token's lifetime that is kept for a rollback.
const rollbackReserve = 2 * time.Minute

const renewToken = "Get a new oidc_token and apply again. If its lifetime is too short for the rollout, use a client certificate."

// beforeExpiry runs a rollout so that it can still roll back before the client's token expires. It cancels the rollout early enough, and
// doesn't begin one that can't finish until then.
func (g *group) beforeExpiry(ctx context.Context, rollOut func(context.Context) error) error {
	r := g.runs[0]
	left := r.TokenExpiry.Sub(r.Clock.Now())
	// If the token seems to have expired, the server has just accepted it: the server doesn't check it, or the clocks differ.
	if left <= 0 || !slices.ContainsFunc(g.runs, func(r *run) bool { return r.plan.Has(plan.Create, plan.Replace) }) {
		return rollOut(ctx)
	}
	reserve, least := rollbackReserve, time.Duration(0)
	for _, r := range g.runs {
		reserve += r.want.App.Lifecycle.StopTimeout // a cancellation doesn't interrupt a stop
		least += shortestRollout(r.want.DesiredState, r.plan)
	}
	if least += reserve; left <= least {
		failure := r.unchanged(ErrToken, "start the rollout", fmt.Errorf("the OIDC token expires in %s, but the rollout needs more than %s, "+
			"including the time for a rollback", retry.Text(left.Round(time.Second)), retry.Text(least)))
		failure.Advice = renewToken
		return failure
	}
	expires := fmt.Errorf("the OIDC token expires at %s, and the time until then is kept for a rollback: %w",
		r.TokenExpiry.UTC().Format(time.RFC3339), context.DeadlineExceeded)
	ctx, stop := context.WithTimeoutCause(ctx, left-reserve, expires)
	defer stop()
	err := rollOut(ctx)
	var failure *Failure
	if errors.As(err, &failure) && cancelled(ctx, err) && errors.Is(context.Cause(ctx), expires) {
		failure.Advice = renewToken
	}
	return err
}

// shortestRollout returns the time that a plan spends on watching instances that are healthy at once.
func shortestRollout(want plan.DesiredState, p plan.Plan) time.Duration {
	replaced := len(slices.DeleteFunc(slices.Clone(p.Tasks), func(t plan.Task) bool { return t.Action != plan.Replace }))
	parallel := want.Rollout.Parallel(want.Replicas, len(p.Tasks))
	rounds := (replaced + parallel - 1) / parallel
	return time.Duration(max(rounds, 1)) * want.Rollout.MinHealthyTime
}
