package operation

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// noteOutcome leaves app.KeyLastUpdate on the instances that serve now. The error or the warning of this apply says the same, so it never fails.
func noteOutcome(ctx context.Context, o *operation) error {
	if ctx.Err() != nil { // a cancelled apply says nothing about its build
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()

	for n, result := range o.Results {
		last := lastUpdateOf(o.apps()[n], result, o.Report)
		i := result.App.First()
		if last == (app.LastUpdate{}) || i == nil || i.Unreachable() {
			continue
		}

		last.Time = o.engine.Clock.Now().UTC()
		last.Doubt = mask.Of(ctx).Message(last.Doubt)
		_ = o.engine.Instances().Tag(ctx, i.Name, i.Description, map[string]string{app.KeyLastUpdate: last.String()})
	}
	return nil
}

// lastUpdateOf returns zero if there is nothing to tell about an App.
func lastUpdateOf(want plan.Request, result rollout.Result, all Report) (last app.LastUpdate) {
	if !result.Plan.Has(plan.Replace) {
		return last
	}
	if !all.Committed {
		if errors.Is(all.Err, rollout.ErrRolledBack) || errors.Is(all.Err, rollout.ErrRehearsal) {
			last.Image, last.Digest = want.App.Image, want.Expected.Digest
		}
		return last
	}

	left, now := want.Prior.App.First(), result.App.First()
	if result.Plan.RestorePoint != "" && left != nil && now != nil && left.Tags.Digest != now.Tags.Digest {
		last.Digest = left.Tags.Digest
	}
	last.Doubt = strings.Join(verdict.Texts(slices.Concat(result.Visits.Doubts, result.Visits.Unjudged)), ", and ")
	return last
}
