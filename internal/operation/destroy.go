package operation

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/operation/recovery"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/deploy"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Removal describes the work of a destroy.
type Removal struct {
	Owner   string
	Apps    []inventory.App   // as they were last seen, in the order in which they start
	Images  map[string]string // as the user wrote them, by App
	Network *network.Network  // of a stack; nil for an App
	// HasTemporaries is set if an apply of an App may have made anything temporary. One of a stack always may.
	HasTemporaries bool
	Successor      *Successor        // nil unless the destroy is part of a replacement
	Named          map[string]string // the named volumes of a stack, by their names in Docker
	// These are as in rollout.Workload.
	SharesNetwork bool
	ImageOf       func(*inventory.Instance) string
}

func (q Removal) names() (all []string) {
	for _, a := range q.Apps {
		all = append(all, a.Name)
	}
	return all
}

func (q Removal) lockOwner(ctx context.Context, e *rollout.Engine) (*rollout.Engine, context.Context, func(), error) {
	if q.Network != nil {
		return e.LockStack(ctx, q.Owner, q.names())
	}
	return e.LockOwner(ctx, q.Owner)
}

// Destroy deletes the Apps in reverse order, then all that is temporary, and then the network of a stack. It keeps the volumes with data. If it
// fails, it can be called again. Errors contain a *rollout.Failure.
func Destroy(ctx context.Context, e *rollout.Engine, q Removal) (warnings app.Warnings, err error) {
	e = new(*e)
	e.HasHeir = q.Successor != nil && q.Successor.GetsData

	isStack := q.Network != nil
	if !isStack && !q.HasTemporaries {
		return destroyApps(ctx, e, q)
	}

	e, ctx, release, err := q.lockOwner(ctx, e)
	if err != nil {
		return nil, err
	}
	defer release()

	if isStack {
		if err := e.Sweeper(nil).SweepInstances(ctx, q.Owner); err != nil { // those of a killed upgrade would keep its data from being restored
			return nil, unchanged(q.Owner, "delete it", err)
		}
		if err := deploy.FinishImports(ctx, e, q.Owner, q.Apps); err != nil {
			return nil, unchanged(q.Owner, "delete it", err)
		}
		warnings, err = move.EndForDestroy(ctx, e, q.Owner, q.Apps)
		if err != nil {
			return warnings, unchanged(q.Owner, "delete it", err)
		}
	}

	more, err := destroyApps(ctx, e, q)
	warnings = append(warnings, more...)
	if err != nil {
		return warnings, err
	}

	kept, err := destroyRest(ctx, e, q)
	if err != nil {
		return warnings, &rollout.Failure{
			Kind: err, App: q.Owner, Doing: "delete it", Cause: err, Now: []string{"All its instances are deleted."},
			Advice: "Fix the cause and destroy again.",
		}
	}
	return append(warnings, kept...), nil
}

func destroyApps(ctx context.Context, e *rollout.Engine, q Removal) (warnings app.Warnings, err error) {
	w := q.workload(ctx, e)
	warnings, err = keepImages(ctx, e, w, q.Successor)
	if err != nil {
		return nil, err
	}
	if e.HasHeir && w.IsStack {
		if err := deploy.RecordNames(ctx, e, w, q.Named); err != nil {
			return nil, unchanged(q.Owner, "prepare its replacement", err)
		}
	}

	warnings = append(warnings, noteDestroy(ctx, e, w)...)
	for _, a := range slices.Backward(q.Apps) {
		result, err := e.Destroy(ctx, a.Name, a)
		warnings = append(warnings, result.Warnings...)
		if err != nil {
			return warnings, err
		}
	}
	return warnings, nil
}

// destroyRest returns the warnings about the volumes of a stack, which stay.
func destroyRest(ctx context.Context, e *rollout.Engine, q Removal) (app.Warnings, error) {
	var pools []string
	for _, a := range q.Apps {
		pools = append(pools, a.MountedPools()...)
	}
	if err := e.Sweeper(pools).Sweep(ctx, q.Owner); err != nil {
		return nil, err
	}
	if err := recovery.DeleteDownloads(ctx, e, q.Owner); err != nil || q.Network == nil {
		return nil, err
	}

	aside, err := move.EndForDestroy(ctx, e, q.Owner, q.Apps) // the copies that an interrupted move had in use
	if err != nil {
		return aside, err
	}
	kept, err := deploy.Disconnect(ctx, e, *q.Network, pools)
	if e.HasHeir {
		return aside, err
	}
	return slices.Concat(aside, kept, keptFolders(ctx, e, q.Owner)), err
}

// keptFolders names the folders of a stack in shared storage.
func keptFolders(ctx context.Context, e *rollout.Engine, stack string) (warnings app.Warnings) {
	history, _ := e.ReadOutsideHistory(ctx, rollout.Workload{Name: stack, IsStack: true}) // noteDestroy has reported such a failure
	for _, folder := range history.SharedPaths() {
		warnings.Addf(volume.Kept, "the folder %s in shared storage was kept with its data. A new stack of this name will use it again. "+
			"If you delete it, that stack needs start_empty for the volume.", folder)
	}
	return warnings
}
