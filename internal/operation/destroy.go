package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Removal describes the work of a destroy.
type Removal struct {
	Owner   string            // the name of the stack or App
	Apps    []inventory.App   // as last observed, in start order
	Images  map[string]string // the image of each App as the user wrote it, keyed by App name
	Network *network.Network  // the stack's network; nil for an App
	// HasTemporaries is set for an App whose applies may have created temporary objects, such as a sandbox. For a stack, that is always assumed.
	HasTemporaries bool
	Successor      *Successor                       // the workload that Terraform creates next; nil unless the destroy is part of a replacement
	DockerVolumes  map[string]string                // the Incus name of each named volume of a stack, keyed by its name in Docker
	SharesNetwork  bool                             // a service shares a network with other stacks
	ImageOf        func(*inventory.Instance) string // returns the name of an instance's image, or "" if it is unknown
}

func (removal Removal) appNames() (all []string) {
	for _, a := range removal.Apps {
		all = append(all, a.Name)
	}
	return all
}

func (removal Removal) isStack() bool { return removal.Network != nil }

// lockOwner takes the lock that covers the workload's temporary objects. For a stack, that lock also covers the services.
func (removal Removal) lockOwner(ctx context.Context, e *rollout.Engine) (*rollout.Engine, context.Context, func(), error) {
	if removal.isStack() {
		return e.LockStack(ctx, removal.Owner, removal.appNames())
	}
	return e.LockOwner(ctx, removal.Owner)
}

func (removal Removal) passesDataOn() bool {
	return removal.Successor != nil && removal.Successor.GetsData
}

// Destroy deletes the Apps in reverse start order, then the temporary objects, and finally the network of a stack. Volumes with data are kept. If
// Destroy fails, it can be called again. Errors contain a *rollout.Failure.
func Destroy(ctx context.Context, e *rollout.Engine, removal Removal) (warnings app.Warnings, err error) {
	if !removal.isStack() && !removal.HasTemporaries { // the lock that Engine.Destroy takes for each App is enough
		return destroyApps(ctx, e, removal)
	}

	e, ctx, release, err := removal.lockOwner(ctx, e)
	if err != nil {
		return nil, err
	}
	defer release()

	if removal.isStack() {
		// Deal with the leftovers of killed applies first: database upgrades, imports and moves between nodes. The temporary instances of an upgrade
		// would keep the data from being restored.
		if err := e.Sweeper(nil).SweepInstances(ctx, removal.Owner); err != nil {
			return nil, failureBeforeChange(removal.Owner, "delete it", err)
		}
		if err := deploy.FinishImports(ctx, e, removal.Owner, removal.Apps); err != nil {
			return nil, failureBeforeChange(removal.Owner, "delete it", err)
		}
		warnings, err = move.EndForDestroy(ctx, e, removal.Owner, removal.Apps)
		if err != nil {
			return warnings, failureBeforeChange(removal.Owner, "delete it", err)
		}
	}

	more, err := destroyApps(ctx, e, removal)
	warnings = append(warnings, more...)
	if err != nil {
		return warnings, err
	}

	kept, err := cleanUpAfterDestroy(ctx, e, removal)
	if err != nil {
		return warnings, &rollout.Failure{
			Kind: err, App: removal.Owner, Doing: "delete it", Cause: err, Now: []string{"All its instances are deleted."},
			Advice: "Fix the cause and destroy again.",
		}
	}
	return append(warnings, kept...), nil
}

// destroyApps deletes the instances of the Apps. First it saves what a later creation on the same data needs: the images, the volume names and the
// record of which image builds have run on the data. The volume names are saved only for a stack whose successor takes over the volumes.
func destroyApps(ctx context.Context, e *rollout.Engine, removal Removal) (warnings app.Warnings, err error) {
	runs, resume, err := removal.awaitRuns(ctx, e)
	if err != nil {
		return nil, err
	}
	defer resume() // for the jobs that a failure leaves
	if err := runs.DiscardOneOffs(ctx); err != nil {
		return nil, failureBeforeChange(removal.Owner, "end its one-off commands", err)
	}

	w := removal.readWorkload(ctx, e)
	warnings, err = keepImages(ctx, e, w, removal.Successor)
	if err != nil {
		return nil, err
	}
	if removal.passesDataOn() && w.IsStack {
		if err := deploy.RecordNames(ctx, e, w, removal.DockerVolumes); err != nil {
			return nil, failureBeforeChange(removal.Owner, "prepare its replacement", err)
		}
	}

	warnings = append(warnings, recordBeforeDestroy(ctx, e, w)...)
	destroy := e.Destroy
	if removal.passesDataOn() {
		destroy = e.DestroyForSuccessor
	}
	for _, a := range slices.Backward(removal.Apps) {
		result, err := destroy(ctx, a.Name, a)
		warnings = append(warnings, result.Warnings...)
		if err != nil {
			return warnings, err
		}
	}
	return warnings, nil
}

// cleanUpAfterDestroy deletes temporary objects, downloaded backups and the network of a stack. It returns warnings about the stack's volumes and
// folders, which are kept.
func cleanUpAfterDestroy(ctx context.Context, e *rollout.Engine, removal Removal) (app.Warnings, error) {
	var pools []string
	for _, a := range removal.Apps {
		pools = append(pools, a.MountedPools()...)
	}
	if err := e.Sweeper(pools).Sweep(ctx, removal.Owner); err != nil {
		return nil, err
	}
	if err := recovery.DeleteDownloads(ctx, e, removal.Owner); err != nil || !removal.isStack() {
		return nil, err
	}

	// Now that the instances are gone, clean up the volume copies that an interrupted move between nodes was still using.
	moveWarnings, err := move.EndForDestroy(ctx, e, removal.Owner, removal.Apps)
	if err != nil {
		return moveWarnings, err
	}
	keptVolumeWarnings, err := deploy.Disconnect(ctx, e, *removal.Network, pools)
	if removal.passesDataOn() { // no data is left behind
		return moveWarnings, err
	}
	return slices.Concat(moveWarnings, keptVolumeWarnings, keptFolderWarnings(ctx, e, removal.Owner)), err
}

// keptFolderWarnings returns a warning for each folder in shared storage that outlives the stack.
func keptFolderWarnings(ctx context.Context, e *rollout.Engine, stack string) (warnings app.Warnings) {
	// recordBeforeDestroy has already reported an error.
	history, _ := retained.On(e).ReadOutsideHistory(ctx, retained.Workload{Name: stack, IsStack: true})
	for _, folder := range history.SharedPaths() {
		warnings.Addf(volume.Kept, "the folder %s in shared storage was kept with its data. A new stack of this name will use it again. "+
			"If you delete it, that stack needs start_empty for the volume.", folder)
	}
	return warnings
}
