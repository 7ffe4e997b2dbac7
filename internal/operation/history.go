package operation

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the phases that read and write what has run on the data.

// noteTried records the builds that an interrupted creation has left on the data. The rollout may delete their candidates, and then fail.
func noteTried(ctx context.Context, o *operation) error {
	var names []string
	for _, want := range o.apps() {
		if want.Prior.New {
			names = append(names, want.App.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}

	err := retry.WhileTemporary(ctx, o.engine.Clock, func() error {
		apps, err := observeAll(ctx, o.engine, names)
		if err != nil {
			return err
		}

		w := o.workload(nil)
		w.Apps = slices.DeleteFunc(apps, func(a inventory.App) bool { return a.Empty() || a.First() != nil })
		if len(w.Apps) == 0 {
			return nil
		}
		return o.engine.RecordBuilds(ctx, w, false)
	})
	return unchanged(o.owner(), "record which version has run on its data", err)
}

// workload returns the workload of the request without its Apps. images has the name of the image of each App, if that is known.
func (o *operation) workload(images map[string]string) rollout.Workload {
	w := rollout.Workload{Name: o.owner(), IsStack: o.Stack != nil, ImageOf: func(i *inventory.Instance) string { return images[i.Tags.App] }}
	w.SharesNetwork = w.IsStack && o.Stack.Deployment.Layout.IsShared(w.Name)
	return w
}

// observeAll returns the Apps that can be read, and the errors of the others.
func observeAll(ctx context.Context, e *rollout.Engine, names []string) (all []inventory.App, failed error) {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	for _, name := range names {
		now, err := e.ObserveIn(ctx, project, name)
		if err == nil {
			all = append(all, now)
		}
		failed = errors.Join(failed, err)
	}
	return all, failed
}

// inheritData follows a restore, whose volumes bring their history. A stack has chosen its builds already, because they decide on its volumes.
func inheritData(ctx context.Context, o *operation) error {
	if o.Stack != nil {
		o.Warnings.Add(o.Stack.Held...)
		return nil
	}
	warnings, err := follow.Inherit(ctx, o.engine, o.App, false)
	o.Warnings.Add(warnings...)
	return unchanged(o.owner(), "start on its existing data", err)
}

// checkInheritance is inheritData for a plan.
func checkInheritance(ctx context.Context, e *rollout.Engine, q Goal) (all []inventory.Problem, err error) {
	if q.Stack != nil {
		return nil, nil
	}
	warnings, err := follow.Inherit(ctx, e, new(*q.App), q.Backup.Restores())
	if errors.Is(err, inventory.ErrRefused) {
		return []inventory.Problem{{Err: err}}, nil
	}
	for _, w := range warnings {
		all = append(all, inventory.Warning(w.Title, "%s", strings.TrimSuffix(w.Text, ".")))
	}
	return all, err
}

func noteBuilds(ctx context.Context, o *operation) error {
	if errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()

	images := map[string]string{}
	w := o.workload(images)
	w.Folders = o.marked
	for n, result := range o.Results {
		w.Apps = append(w.Apps, result.App)
		if o.Committed {
			images[result.App.Name] = o.apps()[n].App.Image
		}
	}

	err := retry.WhileTemporary(ctx, o.engine.Clock, func() error { return o.engine.RecordBuilds(ctx, w, o.Committed) })
	if err != nil && o.Committed {
		o.Warnings.Add(notNoted(err))
	}
	return nil
}

// workload returns the workload as it is now.
func (q Removal) workload(ctx context.Context, e *rollout.Engine) rollout.Workload {
	apps, _ := observeAll(ctx, e, q.names()) // the destroy of the others fails for the same reason

	return rollout.Workload{Name: q.Owner, IsStack: q.Network != nil, Apps: apps, SharesNetwork: q.SharesNetwork, ImageOf: q.ImageOf}
}

// noteDestroy also gives a history to the data of an earlier release, and of an apply that was killed.
func noteDestroy(ctx context.Context, e *rollout.Engine, w rollout.Workload) app.Warnings {
	if err := retry.WhileTemporary(ctx, e.Clock, func() error { return e.RecordBuilds(ctx, w, false) }); err != nil {
		return app.Warnings{notNoted(err)}
	}
	return nil
}

func notNoted(err error) app.Warning {
	return app.Warningf("Cleanup incomplete", "could not record which version has run on its data: %s. "+
		"Check the version of the image before you create it again.", err)
}
