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

// recordOutcome stores the outcome of an update in the tag app.KeyLastUpdate of each App's first instance, where `homelabops status` finds it later.
// Failures are ignored, because the apply's own error or warning gives the user the same information.
func recordOutcome(ctx context.Context, o *operation) error {
	if ctx.Err() != nil { // a cancelled apply doesn't show whether the new build works
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()

	for n, result := range o.Results {
		last := lastUpdateOf(o.requests()[n], result, o.Report)
		i := result.App.First()
		if last == (app.LastUpdate{}) || i == nil || i.Unreachable() {
			continue
		}

		last.Time = o.engine.Clock.Now().UTC()
		last.Doubt = mask.Of(ctx).Message(last.Doubt) // hide secrets
		_ = o.engine.Instances().Tag(ctx, i.Name, i.Description, map[string]string{app.KeyLastUpdate: last.String()})
	}
	return nil
}

// lastUpdateOf returns what is worth recording about an App's update: a build that failed and was rolled back, a build that the user left by returning
// to a restore point, or doubts about a promoted build. Doubts come from the page check, which compares the App's web pages before and after the
// update. It returns the zero value if there is nothing to record.
func lastUpdateOf(want plan.Request, result rollout.Result, report Report) (last app.LastUpdate) {
	if !result.Plan.Has(plan.Replace) {
		return last
	}

	if !report.Committed { // the update has failed
		if errors.Is(report.Err, rollout.ErrRolledBack) || errors.Is(report.Err, rollout.ErrRehearsal) {
			last.Image, last.Digest = want.App.Image, want.Expected.Digest
		}
		return last
	}

	before, after := want.Prior.App.First(), result.App.First()
	returnedToOtherBuild := result.Plan.RestorePoint != "" && before != nil && after != nil && before.Tags.Digest != after.Tags.Digest
	if returnedToOtherBuild {
		last.Digest = before.Tags.Digest
	}
	pageCheck := result.PageResults
	last.Doubt = strings.Join(verdict.Texts(slices.Concat(pageCheck.Doubts, pageCheck.Unjudged)), ", and ")
	return last
}
