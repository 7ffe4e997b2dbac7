package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/traffic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/upgrade"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// destruction holds the state of a Destroy call.
type destruction struct {
	*scope
	app          inventory.App
	hasSuccessor bool // another resource takes over the volumes
}

// Destroy deletes an App: its endpoints, its instances, and the volumes that aren't kept. If it fails, the result contains the instances
// that still exist, and Destroy can be called again.
func (e *Engine) Destroy(ctx context.Context, name string, prior inventory.App) (Result, error) {
	return destroy(ctx, e, &destruction{}, name, prior)
}

// DestroyForSuccessor is Destroy for an App whose volumes another resource takes over.
func (e *Engine) DestroyForSuccessor(ctx context.Context, name string, prior inventory.App) (Result, error) {
	return destroy(ctx, e, &destruction{hasSuccessor: true}, name, prior)
}

func destroy(ctx context.Context, e *Engine, d *destruction, name string, prior inventory.App) (Result, error) {
	locked, ctx, release, err := e.lock(ctx, name)
	if err != nil {
		return Result{}, adviseRetry(ctx, err)
	}
	began := e.Clock.Now()
	d.scope = locked.newScope(name)
	result, err := d.deleteApp(ctx, prior)
	e.logEnd(ctx, "destroy", began, err)
	err = adviseRetry(ctx, err)
	release(err == nil)
	return result, err
}

func (d *destruction) deleteApp(ctx context.Context, prior inventory.App) (Result, error) {
	e, name := d.engine, d.appName
	reader := e.reader()
	reader.States = inventory.NoStates
	seen, err := reader.Read(ctx, name, prior)
	before := Result{App: seen}
	if err != nil {
		return before, unchanged(nil, name, "read its instances", err)
	}
	if offline := seen.Unreachable(); len(offline) > 0 {
		f := unchanged(inventory.ErrOffline, name, "delete it", fmt.Errorf("the node of %s can't be reached", inventory.Joined(offline)))
		f.Advice = "Bring the node back, or remove it from the cluster, and destroy again."
		return before, f
	}
	for _, i := range seen.Instances() {
		if i.Protected() {
			f := unchanged(inventory.ErrRefused, name, "delete it", fmt.Errorf("instance %s is protected from deletion (security.protection.delete)", i.Name))
			f.Instance, f.Advice = i.Name, "Unset security.protection.delete on the instance and destroy again."
			return before, f
		}
	}
	d.app = seen
	route := traffic.Route{Before: seen, Ports: d.newPublisher(seen, nil, nil)}
	d.volumes, d.router = e.newVolumes(seen, d.warn), traffic.NewRouter(e.Incus, e.newUpstreams(), route, d.warn)
	defer d.router.Close()
	d.router.AnnounceDestroy(ctx)
	images, _ := d.pointStore().ImagesOf(ctx, seen) // after an error, an image stays on the server
	maps.Copy(images, image.DownloadedFor(seen))
	err = d.run(ctx)
	if err == nil {
		if slices.ContainsFunc(seen.Instances(), func(i *inventory.Instance) bool { return i.Config[app.KeyUses] != "" }) {
			d.revokeAccess(ctx, seen, nil)
			d.arrangeBoot(ctx, seen)
		}
		e.Images(nil).DeleteUnused(ctx, images)
		return Result{App: inventory.App{Name: name, Replicas: map[string]*inventory.Replica{}}, Warnings: d.warnings}, nil
	}
	after, stop := retry.Detached(ctx, retry.ReadBackTimeout)
	defer stop()
	left, look := e.Observe(after, name, prior)
	if look != nil {
		left = seen
	}
	failure := &Failure{
		Kind: err, App: name, Doing: "delete it", Cause: err,
		Now:         []string{"All instances are deleted, but the App is still in state."},
		UsualAdvice: fixAndDestroy,
	}
	if names := left.Names(); len(names) > 0 {
		failure.Now = []string{fmt.Sprintf("Not deleted and still in state: %s.", inventory.Joined(names))}
	}
	var kept *instance.DeleteError
	if errors.As(err, &kept) && e.Instances().Undeletable(after, kept.Instance, err) {
		failure.Advice = fmt.Sprintf("Find out why the server can't delete %s, fix the cause and destroy again. Or remove the resource from state with `terraform state rm`.", kept.Instance)
	}
	return Result{App: left, Warnings: d.warnings}, failure
}

func (d *destruction) run(ctx context.Context) error {
	if err := d.volumes.SettleCopies(ctx, d.app); err != nil { // comes first, because it refuses volumes in a newer format
		return err
	}
	if err := d.rollBackJournal(ctx); err != nil {
		return err
	}
	if err := d.recoverReturnForDestroy(ctx); err != nil {
		return err
	}
	if err := d.finishEarlierCommit(ctx, d.app); err != nil {
		return err
	}
	if err := d.router.Delete(ctx); err != nil {
		return err
	}
	if err := upgrade.PrepareDestroy(ctx, d.volumes, d.app); err != nil {
		return err
	}
	if err := d.undoLeftovers(ctx); err != nil {
		return err
	}
	// On cancellation, let running deletions finish, but don't start new ones.
	deleting, stop := retry.Grace(ctx, retry.CancelGrace)
	defer stop()
	calls, all := errgroup.WithContext(ctx)
	calls.SetLimit(createParallel)
	for _, i := range d.app.Instances() {
		calls.Go(func() error {
			if err := context.Cause(all); err != nil {
				return retry.ExplainCancel(err)
			}
			return d.instances.Delete(deleting, i)
		})
	}
	if err := calls.Wait(); err != nil {
		return err
	}
	return d.volumes.DeleteAll(deleting, d.hasSuccessor)
}

// undoLeftovers rolls back any writes by the candidates of interrupted applies, so that volumes that outlive the App hold the data from
// before those applies.
func (d *destruction) undoLeftovers(ctx context.Context) error {
	if err := d.volumes.FinishExchanges(ctx, d.app); err != nil {
		return err
	}
	for _, key := range d.app.Keys() {
		swaps := leftoverSwaps(plan.Removal(key, d.app.Replicas[key]))
		for n, w := range swaps {
			if err := d.undoSwap(ctx, w, n == len(swaps)-1); err != nil {
				return err
			}
		}
	}
	return nil
}

// undoSwap stops the candidate of an interrupted apply, keeps what it has written, and restores the earlier data. The data of an old instance is
// restored only with the last candidate of its replica.
func (d *destruction) undoSwap(ctx context.Context, w swap, isLast bool) error {
	points, task := d.pointStore(), plan.Task{Current: w.old}
	if w.new != nil {
		task.Instance = w.new.Name
	}

	for _, s := range []struct {
		step     plan.Step
		isNeeded bool
		do       func() error
	}{
		{plan.HaltNew, w.new != nil, func() error { return w.stopNew(ctx, d.scope, true) }},
		{plan.KeepData, w.mustSaveFailedData(), func() error { return points.KeepAbandoned(ctx, w.new, w.old, true) }},
		{plan.RestoreFound, w.old == nil && w.foundDataPoint.Name != "", func() error { return points.RestoreFoundData(ctx, &w.foundDataPoint, w.new, nil) }},
		{plan.RestoreData, w.oldStoppedForNew() && isLast, func() error { return w.restoreOld(ctx, d.scope, nil) }},
	} {
		if !s.isNeeded {
			continue
		}
		d.log(ctx, "roll back: "+s.step.Text(task), s.step.LogFields())
		if err := s.do(); err != nil {
			return fmt.Errorf("could not %s: %w", s.step.Failure(task), err)
		}
	}
	return nil
}

func (d *destruction) readAgain(ctx context.Context) (err error) {
	reader := d.reader()
	reader.States = inventory.NoStates
	d.app, err = reader.Read(ctx, d.appName, d.app)
	return err
}
