package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/lease"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/volume"
)

// Stack is a group of Apps with a network and volumes of its own.
type Stack struct {
	Network  network.Network
	Services []plan.Request               // in the order in which they start. One without replicas is removed.
	Names    map[string]string            // the instance for each name on the network
	Former   map[string]string            // Names before this apply
	Tags     map[string]map[string]string // what each volume gets after a success
}

// StackVolumes returns the volumes of a stack by name. pools are searched if the client can't list all pools.
func (e *Engine) StackVolumes(ctx context.Context, stack string, pools []string) (map[string]volume.Stored, error) {
	return e.newVolumes(inventory.App{Pools: pools}, nil).OfStack(ctx, stack)
}

func (e *Engine) lockStack(ctx context.Context, name string) (*Engine, context.Context, func(bool), error) {
	locked, ctx, release, err := e.lock(ctx, lease.NameOf("stack", name))
	if f := (*Failure)(nil); errors.As(err, &f) {
		f.App = name
	}
	return locked, withLogPrefix(ctx, name), release, adviseRetry(ctx, err)
}

// ApplyStack is ApplyGroup for a stack. It returns one Result for each service. Errors contain a *Failure.
func (e *Engine) ApplyStack(ctx context.Context, s Stack) ([]Result, error) {
	name, results := s.Network.Stack, make([]Result, len(s.Services))
	e, ctx, release, err := e.lockStack(ctx, name)
	if err != nil {
		return results, err
	}
	defer release(false)
	names := overlaid(s.Former, s.Names)
	if err = s.connect(ctx, e, names); err != nil {
		err = unchanged(nil, name, "prepare its network", err)
	} else {
		results, err = e.ApplyGroup(ctx, s.Services)
	}
	ctx, stop := retry.Detached(ctx, retry.CleanupLimit)
	defer stop()
	switch {
	case err == nil:
		names = s.Names
	case errors.Is(err, lease.ErrLost):
		return results, err
	case errors.Is(err, ErrRolledBack) || !slices.ContainsFunc(results, func(r Result) bool { return r.Begun }):
		names = s.Former
	}
	if left := s.finish(ctx, e, names, results, err == nil); left != nil {
		results[0].Warnings = append(results[0].Warnings, plan.Warning{
			Title: "Cleanup incomplete", Text: fmt.Sprintf("%s. Published ports may be closed to other machines. Apply again.", left),
		})
	}
	return results, err
}

func overlaid(below, above map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, below)
	maps.Copy(all, above)
	return all
}

func (s Stack) connect(ctx context.Context, e *Engine, names map[string]string) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error {
		if err := s.Network.Provide(ctx, e.Incus, names); err != nil {
			return err
		}
		return s.Network.Isolate(ctx, e.Incus)
	})
}

// finish adjusts the network and the volumes to the instances that a rollout has left.
func (s Stack) finish(ctx context.Context, e *Engine, names map[string]string, results []Result, done bool) error {
	var (
		errs  []error
		pools []string
	)
	for n, want := range s.Services {
		pools = append(pools, results[n].App.MountedPools()...)
		if done && want.Replicas.Count == 0 {
			_, err := e.Destroy(ctx, want.App.Name, results[n].App) // for its lock and its image
			errs = append(errs, err)
		}
	}
	if len(s.Former) == 0 && !slices.ContainsFunc(results, func(r Result) bool { return !r.App.Empty() }) {
		errs = append(errs, s.Network.Delete(ctx, e.Incus))
	} else {
		errs = append(errs, s.connect(ctx, e, names))
	}
	store := e.newVolumes(inventory.App{Pools: pools}, nil)
	volumes, err := store.OfStack(ctx, s.Network.Stack)
	for name, v := range volumes {
		if !done {
			errs = append(errs, store.DeleteUnused(ctx, v))
		} else {
			errs = append(errs, store.Tag(ctx, v, s.Tags[name]))
		}
	}
	return errors.Join(append(errs, err)...)
}

// DestroyStack deletes the Apps of a stack in reverse order, and then its network. It keeps the volumes. If it fails, it can be called again.
func (e *Engine) DestroyStack(ctx context.Context, n network.Network, services []inventory.App) (warnings []plan.Warning, err error) {
	e, ctx, release, err := e.lockStack(ctx, n.Stack)
	if err != nil {
		return nil, err
	}
	defer func() { release(err == nil) }()
	var pools []string
	for _, a := range slices.Backward(services) {
		result, err := e.Destroy(ctx, a.Name, a)
		if warnings, pools = append(warnings, result.Warnings...), append(pools, a.MountedPools()...); err != nil {
			return warnings, err
		}
	}
	volumes, err := e.StackVolumes(ctx, n.Stack, pools)
	if err == nil {
		err = n.Delete(ctx, e.Incus)
	}
	if err != nil {
		return warnings, &Failure{Kind: err, App: n.Stack, Doing: "delete it", Cause: err, Now: []string{"All services are deleted."}, Advice: fixAndDestroy}
	}
	for _, name := range slices.Sorted(maps.Keys(volumes)) {
		warnings = append(warnings, plan.Warning{Title: volume.Kept, Text: fmt.Sprintf("volume %s was kept with its data. A new stack of this name "+
			"will use it again. To delete it, run `incus storage volume delete %s %[1]s`.", name, volumes[name].Pool)})
	}
	return warnings, nil
}

// admit lets the instances of a run reach those of their upstreams that are in a stack.
func admit(ctx context.Context, r *run) error {
	if r.want.App.Stack != "" || r.plan.Empty() {
		return nil
	}
	from := r.site.Network
	if from == "" {
		from = r.seen.Network
	}
	return retry.WhileTemporary(ctx, r.Clock, func() error {
		return network.Admit(ctx, r.Incus, r.site.Project, r.name, from, r.want.App.Named(), nil)
	})
}

// revokeAccess closes the firewalls of stacks for an App whose instances no longer have their services as upstreams.
func (e *Engine) revokeAccess(ctx context.Context, before inventory.App, former []string, warn func(title, format string, args ...any)) {
	if err := network.Admit(ctx, e.Incus, e.reader().Project(), before.Name, "", nil, former); err != nil {
		warn("Cleanup incomplete", "could not update the firewall of a stack, which may still admit this App's network: %s.", err)
	}
}
