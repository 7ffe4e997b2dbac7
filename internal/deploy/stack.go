// Package deploy gives the services of a stack their network and their volumes, and has the engine roll them out as one group.
package deploy

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Stack is a group of Apps with networks and volumes of its own.
type Stack struct {
	Network  network.Network
	Services []plan.Request // in the order in which they start. One without replicas is removed.
	Layout   network.Layout
	Former   network.Layout               // before this apply
	Tags     map[string]map[string]string // what each volume gets after a success
	Imports  []Import
	Folders  []Folder
	Pools    []string // to search if the client can't list all pools
}

// Volumes returns the volumes of a stack by name. pools are searched if the client can't list all pools.
func Volumes(ctx context.Context, e *rollout.Engine, stack string, pools []string) (map[string]volume.Stored, error) {
	return e.Volumes(pools).OfOwner(ctx, stack)
}

// Apply changes a stack, all or nothing. It returns one Result for each service. Errors contain a *rollout.Failure.
func (s Stack) Apply(ctx context.Context, e *rollout.Engine) ([]rollout.Result, error) {
	name, results := s.Network.Owner, make([]rollout.Result, len(s.Services))
	e, ctx, release, err := e.LockOwner(ctx, name)
	if err != nil {
		return results, err
	}
	defer release(false)
	layout := slices.Concat(s.Layout, s.Former)
	if err = connect(ctx, e, s.Network, layout, false); err != nil {
		err = &rollout.Failure{Kind: err, App: name, Doing: "prepare its network", Cause: err, Now: []string{"Nothing was changed."}}
	} else {
		results, err = s.rollOut(ctx, e)
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	switch {
	case err == nil:
		layout = s.Layout
	case errors.Is(err, lease.ErrLost):
		return results, err
	case errors.Is(err, rollout.ErrRolledBack) || !slices.ContainsFunc(results, func(r rollout.Result) bool { return r.Begun }):
		layout = s.Former
	}
	if left := s.finish(ctx, e, layout, results, err == nil); left != nil {
		results[0].Warnings = append(results[0].Warnings, plan.Warning{
			Title: "Cleanup incomplete", Text: fmt.Sprintf("%s. Published ports may be closed to other machines. Apply again.", left),
		})
	}
	return results, err
}

// rollOut fills the new volumes, and changes the services.
func (s Stack) rollOut(ctx context.Context, e *rollout.Engine) ([]rollout.Result, error) {
	failure := &rollout.Failure{App: s.Network.Owner, Doing: "clean up after an earlier apply", Now: []string{"Nothing was changed."}}
	if err := sweep(ctx, e, failure.App, s.Pools); err != nil {
		failure.Kind, failure.Cause = err, err
		return make([]rollout.Result, len(s.Services)), failure
	}
	if err := s.checkFolders(ctx, e); err != nil {
		failure.Kind = err
		failure.Doing = "mount a path of the server"
		failure.Cause = err
		return make([]rollout.Result, len(s.Services)), failure
	}
	warnings, err := s.importAll(ctx, e)
	if err != nil {
		failure.Kind = err
		failure.Doing = "import its data"
		failure.Cause = err
		failure.Advice = "Stop all that uses the source, and check that the pool and the volume's size have room for it. The next apply starts again."
		return make([]rollout.Result, len(s.Services)), failure
	}
	importing := *e
	if slices.ContainsFunc(s.Imports, func(i Import) bool { return i.Stopped }) {
		importing.FillVolumes = func(ctx context.Context) ([]plan.Warning, error) { return s.importStopped(ctx, e) }
	}
	results, err := importing.ApplyGroup(ctx, s.Services)
	results[0].Warnings = append(warnings, results[0].Warnings...)
	return results, err
}

func connect(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout, final bool) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error { return n.Connect(ctx, e.Incus, e.LockNetworks, l, final) })
}

// finish adjusts the network and the volumes to the instances that a rollout has left.
func (s Stack) finish(ctx context.Context, e *rollout.Engine, layout network.Layout, results []rollout.Result, done bool) error {
	var (
		errs  []error
		pools = slices.Clone(s.Pools)
	)
	for n, want := range s.Services {
		pools = append(pools, results[n].App.MountedPools()...)
		if done && want.Replicas.Count == 0 {
			_, err := e.Destroy(ctx, want.App.Name, results[n].App) // for its lock and its image
			errs = append(errs, err)
		}
	}
	if len(s.Former) == 0 && !slices.ContainsFunc(results, func(r rollout.Result) bool { return !r.App.Empty() }) {
		layout = nil
	} else if len(layout) == 0 {
		layout = s.Layout
	}
	errs = append(errs, connect(ctx, e, s.Network, layout, true))
	store := e.Volumes(pools)
	if !done && len(s.Imports) > 0 {
		errs = append(errs, store.DeletePartials(ctx, s.Network.Owner))
	}
	volumes, err := store.OfOwner(ctx, s.Network.Owner)
	for name, v := range volumes {
		if !done {
			errs = append(errs, store.DeleteUnused(ctx, v))
		} else {
			errs = append(errs, store.Tag(ctx, v, s.Tags[name]))
		}
	}
	return errors.Join(append(errs, err)...)
}

// Destroy deletes the Apps of a stack in reverse order, and then its network. It keeps the volumes. If it fails, it can be called again.
func Destroy(ctx context.Context, e *rollout.Engine, n network.Network, services []inventory.App) (warnings []plan.Warning, err error) {
	e, ctx, release, err := e.LockOwner(ctx, n.Owner)
	if err != nil {
		return nil, err
	}
	defer func() { release(err == nil) }()
	if err := finishImports(ctx, e, n.Owner, services); err != nil {
		return nil, &rollout.Failure{Kind: err, App: n.Owner, Doing: "delete it", Cause: err, Now: []string{"Nothing was changed."}}
	}
	var pools []string
	for _, a := range slices.Backward(services) {
		result, err := e.Destroy(ctx, a.Name, a)
		if warnings, pools = append(warnings, result.Warnings...), append(pools, a.MountedPools()...); err != nil {
			return warnings, err
		}
	}
	volumes, err := Volumes(ctx, e, n.Owner, pools)
	err = errors.Join(err, sweep(ctx, e, n.Owner, pools))
	if err == nil {
		err = connect(ctx, e, n, nil, true)
	}
	if err != nil {
		return warnings, &rollout.Failure{
			Kind: err, App: n.Owner, Doing: "delete it", Cause: err, Now: []string{"All services are deleted."}, Advice: "Fix the cause and destroy again.",
		}
	}
	for _, name := range slices.Sorted(maps.Keys(volumes)) {
		warnings = append(warnings, plan.Warning{Title: volume.Kept, Text: fmt.Sprintf("volume %s was kept with its data. A new stack of this name "+
			"will use it again. To delete it, run `incus storage volume delete %s %[1]s`.", name, volumes[name].Pool)})
	}
	return warnings, nil
}
