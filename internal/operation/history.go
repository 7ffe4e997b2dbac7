package operation

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file reads and writes the history of a workload's data: the record of which image builds have run on it. Volumes outlive their instances, so a
// later creation uses the history to choose a build that can open the data.

// mayOmitServices is a value for the argument `complete` of RecordBuilds. It says that the workload may have services that don't run now, so that
// RecordBuilds doesn't mark those as removed.
const mayOmitServices = false

// recordInterruptedBuilds records the builds that an interrupted creation has run on the data. It must precede the rollout, which may delete the
// candidates (the new, not yet promoted instances) of that creation and then fail.
func recordInterruptedBuilds(ctx context.Context, o *operation) error {
	var names []string
	for _, want := range o.requests() {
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
		// Keep the Apps that have instances, but no promoted one. First returns nil for those.
		w.Apps = slices.DeleteFunc(apps, func(a inventory.App) bool { return a.Empty() || a.First() != nil })
		if len(w.Apps) == 0 {
			return nil
		}
		return retained.On(o.engine).RecordBuilds(ctx, w, mayOmitServices)
	})
	return failureBeforeChange(o.owner(), "record which version has run on its data", err)
}

// workload describes the stack or App of this apply, leaving the field Apps empty. images maps App names to image names, and may be nil.
func (o *operation) workload(images map[string]string) retained.Workload {
	w := retained.Workload{Name: o.owner(), IsStack: o.Stack != nil, ImageOf: func(i *inventory.Instance) string { return images[i.Tags.App] }}
	w.SharesNetwork = w.IsStack && o.Stack.Deployment.Layout.IsShared(w.Name)
	return w
}

// observeAll reads the named Apps from the server. It returns the Apps that could be read, together with the joined errors of the others.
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

// chooseBuildForData chooses the build with which a new App starts on existing data. It runs after restoreBackup, because restored volumes bring their
// own history. For a stack it only reports warnings: a stack has chosen its builds earlier, because the VOLUMEs of its images determine its volumes.
func chooseBuildForData(ctx context.Context, o *operation) error {
	if o.Stack != nil {
		o.Warnings.Add(o.Stack.HeldWarnings...) // about images that keep their build although their tag has a newer one
		return nil
	}
	const awaitsBackup = false // the backup, if any, is restored by now
	warnings, err := follow.Inherit(ctx, o.engine, o.App, awaitsBackup)
	o.Warnings.Add(warnings...)
	return failureBeforeChange(o.owner(), "start on its existing data", err)
}

// checkBuildForData returns the problems that chooseBuildForData would report, for use in a plan. It doesn't modify the goal.
func checkBuildForData(ctx context.Context, e *rollout.Engine, goal Goal) (all []inventory.Problem, err error) {
	if goal.Stack != nil {
		return nil, nil
	}

	request := *goal.App // a copy, because Inherit writes the chosen build into it
	warnings, err := follow.Inherit(ctx, e, &request, goal.Backup.RequestsRestore())
	if errors.Is(err, inventory.ErrRefused) {
		return []inventory.Problem{{Err: err}}, nil
	}
	for _, w := range warnings {
		all = append(all, inventory.Warning(w.Title, "%s", strings.TrimSuffix(w.Text, ".")))
	}
	return all, err
}

// recordBuilds adds the builds that run after the rollout to the history, unless the apply has lost its lock. It never fails the apply: its own failure is a
// warning after a committed rollout, and is ignored otherwise.
func recordBuilds(ctx context.Context, o *operation) error {
	if errors.Is(o.Err, lease.ErrLost) {
		return nil
	}
	ctx, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()

	images := map[string]string{}
	w := o.workload(images)           // w refers to the map, which is filled below
	w.Folders = o.markedSharedFolders // the history also lists the stack's folders in shared storage
	for n, result := range o.Results {
		w.Apps = append(w.Apps, result.App)
		if o.Committed { // only then do the instances run the configured images
			images[result.App.Name] = o.requests()[n].App.Image
		}
	}

	hasAllServices := o.Committed
	err := retry.WhileTemporary(ctx, o.engine.Clock, func() error { return retained.On(o.engine).RecordBuilds(ctx, w, hasAllServices) })
	if err != nil && o.Committed {
		o.Warnings.Add(historyWarning(err))
	}
	return nil
}

// readWorkload reads the current state of the workload's Apps from the server.
func (removal Removal) readWorkload(ctx context.Context, e *rollout.Engine) retained.Workload {
	apps, _ := observeAll(ctx, e, removal.appNames()) // if an App can't be read, destroying it fails with the same error

	return retained.Workload{Name: removal.Owner, IsStack: removal.isStack(), Apps: apps, SharesNetwork: removal.SharesNetwork, ImageOf: removal.ImageOf}
}

// recordBeforeDestroy adds the current builds to the history. The history may lack them if an earlier release of the provider created the data, or if an
// apply was killed.
func recordBeforeDestroy(ctx context.Context, e *rollout.Engine, w retained.Workload) app.Warnings {
	if err := retry.WhileTemporary(ctx, e.Clock, func() error { return retained.On(e).RecordBuilds(ctx, w, mayOmitServices) }); err != nil {
		return app.Warnings{historyWarning(err)}
	}
	return nil
}

func historyWarning(err error) app.Warning {
	return app.Warningf("Cleanup incomplete", "could not record which version has run on its data: %s. "+
		"Check the version of the image before you create it again.", err)
}
