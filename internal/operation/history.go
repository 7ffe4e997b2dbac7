package operation

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// This file has the phases that read and write what has run on the data.

// inheritData follows a restore, whose volumes bring their history. A stack has chosen its builds already, because they decide on its volumes.
func inheritData(ctx context.Context, o *operation) error {
	if o.Stack != nil {
		o.warn(o.Stack.Held...)
		return nil
	}
	warnings, err := follow.Inherit(ctx, o.engine, o.App, false)
	o.warn(warnings...)
	return unchanged(o.owner(), "start on its existing data", err)
}

// checkInheritance is inheritData for a plan.
func checkInheritance(ctx context.Context, e *rollout.Engine, q Request) (all []inventory.Problem, err error) {
	if q.Stack != nil {
		return nil, nil
	}
	warnings, err := follow.Inherit(ctx, e, new(*q.App), q.Backup.Restores())
	if errors.Is(err, inventory.ErrRefused) {
		return []inventory.Problem{{Err: err}}, nil
	}
	for _, w := range warnings {
		all = append(all, inventory.Notice(w.Title, "%s", strings.TrimSuffix(w.Text, ".")))
	}
	return all, err
}

func noteBuilds(ctx context.Context, o *operation) error {
	if errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackLimit)
	defer stop()

	images := map[string]string{}
	w := rollout.Workload{Name: o.owner(), IsStack: o.Stack != nil, ImageOf: func(i *inventory.Instance) string { return images[i.Tags.App] }}
	w.SharesNetwork = w.IsStack && o.Stack.Deployment.Layout.IsShared(w.Name)
	for n, result := range o.Results {
		w.Apps = append(w.Apps, result.App)
		if o.Committed {
			images[result.App.Name] = o.apps()[n].App.Image
		}
	}

	err := retry.WhileTemporary(ctx, o.engine.Clock, func() error { return o.engine.NoteBuilds(ctx, w, o.Committed) })
	if err != nil && o.Committed {
		o.warn(notNoted(err))
	}
	return nil
}

// noteDestroy also gives a history to the data of an earlier release, and of an apply that was killed.
func noteDestroy(ctx context.Context, e *rollout.Engine, q Removal) []plan.Warning {
	w := rollout.Workload{Name: q.Owner, IsStack: q.Network != nil, SharesNetwork: q.SharesNetwork, ImageOf: q.ImageOf}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil // the destroy fails for the same reason
	}
	for _, a := range q.Apps {
		if now, err := e.ObserveIn(ctx, project, a.Name); err == nil {
			w.Apps = append(w.Apps, now)
		}
	}

	if err := retry.WhileTemporary(ctx, e.Clock, func() error { return e.NoteBuilds(ctx, w, false) }); err != nil {
		return []plan.Warning{notNoted(err)}
	}
	return nil
}

func notNoted(err error) plan.Warning {
	return plan.Warning{Title: "Cleanup incomplete", Text: fmt.Sprintf("could not record which version has run on its data: %s. "+
		"Check the version of the image before you create it again.", err)}
}
