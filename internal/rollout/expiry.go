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

// rollbackReserve is the part of a token's lifetime that is kept for a rollback.
const rollbackReserve = 2 * time.Minute

const renewToken = "Get a new oidc_token and apply again. If its lifetime is too short for the rollout, use a client certificate."

// tokenTime returns the rest of the lifetime of the client's token, and the part of it that a rollback needs. Both are 0 if the token is no limit.
func (g *group) tokenTime() (left, reserve time.Duration) {
	first := g.runs[0]
	left = first.TokenExpiry.Sub(first.Clock.Now())
	creates := slices.ContainsFunc(g.runs, func(r *run) bool { return r.plan.Has(plan.Create, plan.Replace) })
	// If the token seems to have expired, the server has just accepted it: the server doesn't check it, or the clocks differ.
	if left <= 0 || !creates {
		return 0, 0
	}
	reserve = rollbackReserve
	for _, r := range g.runs {
		reserve += r.want.App.Lifecycle.StopTimeout // a cancellation doesn't interrupt a stop
	}
	return left, reserve
}

// checkExpiry refuses to begin a rollout that the client's token can't outlast. Otherwise it sets g.expiry.
func (g *group) checkExpiry() error {
	left, reserve := g.tokenTime()
	if left == 0 {
		return nil
	}
	least := reserve
	for _, r := range g.runs {
		least += shortestRollout(r.want.DesiredState, r.plan)
	}
	if left <= least {
		failure := g.runs[0].unchanged(ErrToken, "start the rollout", fmt.Errorf("the OIDC token expires in %s, but the rollout needs more than %s, "+
			"including the time for a rollback", retry.Text(left.Round(time.Second)), retry.Text(least)))
		failure.Advice = renewToken
		return failure
	}
	g.expiry = time.Now().Add(left - reserve) // a context doesn't know the engine's clock
	return nil
}

// beforeExpiry cancels a part of a rollout early enough, so that it can still roll back before the client's token expires.
func (g *group) beforeExpiry(ctx context.Context, part func(context.Context) error) error {
	if g.expiry.IsZero() {
		return part(ctx)
	}
	expires := fmt.Errorf("the OIDC token expires at %s, and the time until then is kept for a rollback: %w",
		g.runs[0].TokenExpiry.UTC().Format(time.RFC3339), context.DeadlineExceeded)
	ctx, stop := context.WithDeadlineCause(ctx, g.expiry, expires)
	defer stop()
	err := part(ctx)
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
