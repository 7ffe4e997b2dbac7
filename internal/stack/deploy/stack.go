// Package deploy gives the services of a stack their network and their volumes. Package operation calls it, with the locks.
package deploy

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Stack is a group of Apps with networks and volumes of its own.
type Stack struct {
	Network  network.Network
	Services []plan.Request // in the order in which they start. One without replicas is removed.
	Layout   network.Layout
	Former   network.Layout               // before this apply
	Tags     map[string]map[string]string // what each volume gets after a success
	Imports  []Import
	Shared   Shared
	Pools    []string // to search if the client can't list all pools
	Stopped  []string // the Apps of the services with running = false

	OnCluster bool
	Fenced    []string // the nodes on which its instances have a fence
	Partial   bool     // Former lacks the services of an abandoned copy
}

// Volumes returns the volumes of a stack by name. pools are searched if the client can't list all pools.
func Volumes(ctx context.Context, e *rollout.Engine, stack string, pools []string) (map[string]volume.Stored, error) {
	return e.Volumes(pools).OfOwner(ctx, stack)
}

func connect(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout, final bool) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error { return n.Connect(ctx, e.Incus, e.LockNetworks, l, final) })
}

// hasAddresses reports whether the stack has fixed addresses before or after the apply.
func (s Stack) hasAddresses() bool {
	return slices.ContainsFunc(slices.Concat(s.Layout, s.Former), func(m network.Member) bool { return m.Addressed })
}

// Connect gives the network what the present and the new instances need. It returns the stack with the addresses of the new ones.
func (s Stack) Connect(ctx context.Context, e *rollout.Engine, own *Links) (Stack, error) {
	err := connect(ctx, e, s.Network, slices.Concat(s.Layout, s.Former), false)
	if err != nil || !s.hasAddresses() {
		return s, err
	}

	if err := move.ProvideFences(ctx, e, s.Network, s.Fenced); err != nil {
		return s, err
	}
	addressed, err := s.takeSpots(ctx, e)
	if err != nil {
		return s, err
	}
	s.Services = addressed

	if err := own.Provide(ctx, s.Services, true); err != nil {
		return s, err
	}
	return s, own.Await(ctx)
}

// AfterMove returns the stack for its rollout with another strategy, after the services that start first have got their new instances.
func (s Stack) AfterMove(strategy plan.StackStrategy) Stack {
	s.Services = slices.Clone(s.Services)
	for n, want := range s.Services {
		if !want.StartsFirst() {
			continue
		}
		s.Services[n].Stack = strategy

		isOwn := func(m network.Member) bool { return m.App == want.App.Name }
		s.Former = append(slices.DeleteFunc(slices.Clone(s.Former), isOwn), s.Layout[slices.IndexFunc(s.Layout, isOwn)])
	}
	return s
}

// leave gives the network its final layout. It begins with the links of the bridges that go, because Incus deletes no bridge that is in use.
func leave(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout) error {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}
	stays := func(raw incus.Instance) bool {
		return slices.ContainsFunc(l.Bridges(), func(b network.Bridge) bool { return n.On(b).Name() == raw.Config[app.KeyLink] })
	}
	if err := links.Delete(ctx, e, slices.DeleteFunc(links.Of(project, n.Owner), stays)); err != nil {
		return err
	}
	return connect(ctx, e, n, l, true)
}

// finishNetwork adjusts the bridges, their links and the fences to a layout.
func (s Stack) finishNetwork(ctx context.Context, e *rollout.Engine, l network.Layout) error {
	if !s.hasAddresses() {
		return connect(ctx, e, s.Network, l, true)
	}
	errs := []error{leave(ctx, e, s.Network, l), (&Links{Engine: e, Network: s.Network}).Provide(ctx, s.Services, false)}
	if s.OnCluster {
		errs = append(errs, move.DeleteUnusedFences(ctx, e, s.Network))
	}
	return errors.Join(errs...)
}

// Finish adjusts the network and the volumes to the instances that an apply has left. results is empty if the rollout has not begun.
func (s Stack) Finish(ctx context.Context, e *rollout.Engine, results []rollout.Result, outcome error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()
	var errs []error
	pools := slices.Clone(s.Pools)
	for n, result := range results {
		pools = append(pools, result.App.MountedPools()...)
		if want := s.Services[n]; outcome == nil && len(want.ReplicaList()) == 0 {
			_, err := e.Destroy(ctx, want.App.Name, result.App) // for its image
			errs = append(errs, err)
		}
	}
	errs = append(errs, s.finishNetwork(ctx, e, s.layoutAfter(results, outcome)))
	store := e.Volumes(pools)
	volumes, err := store.OfOwner(ctx, s.Network.Owner)
	for name, v := range volumes {
		if outcome != nil {
			errs = append(errs, store.DeleteUnused(ctx, v))
		} else {
			errs = append(errs, store.Tag(ctx, v, s.Tags[name]))
		}
	}
	return errors.Join(append(errs, err)...)
}

// layoutAfter returns the network that the instances need after an apply; nil if the network is to be deleted.
func (s Stack) layoutAfter(results []rollout.Result, outcome error) network.Layout {
	hasInstances := slices.ContainsFunc(results, func(r rollout.Result) bool { return !r.App.Empty() })
	begun := slices.ContainsFunc(results, func(r rollout.Result) bool { return r.Begun })
	isNew := len(s.Former) == 0

	switch {
	case s.Partial:
		return s.Layout
	case isNew && !hasInstances:
		return nil
	case isNew, outcome == nil:
		return s.Layout
	case !begun, errors.Is(outcome, rollout.ErrRolledBack):
		return s.Former
	}
	return slices.Concat(s.Layout, s.Former)
}

// RecordNames tags the volumes of a stack with the names that they have in its files, by which a renamed stack finds them.
func RecordNames(ctx context.Context, e *rollout.Engine, w rollout.Workload, named map[string]string) error {
	past, err := e.ReadDataHistory(ctx, w)
	for inDocker, name := range named {
		if at := slices.IndexFunc(past.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
			err = errors.Join(err, e.Volumes(nil).Tag(ctx, past.Volumes[at], map[string]string{app.KeyNamed: inDocker}))
		}
	}
	return err
}

// Disconnect deletes the network of a stack without services. It returns a warning for each volume, which stays.
func Disconnect(ctx context.Context, e *rollout.Engine, n network.Network, pools []string) (warnings app.Warnings, err error) {
	volumes, err := Volumes(ctx, e, n.Owner, pools)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(volumes)) {
		warnings = append(warnings, app.Warningf(volume.Kept, "volume %s was kept with its data. A new stack of this name "+
			"will use it again. To delete it, run `incus storage volume delete %s %[1]s`.", name, volumes[name].Pool))
	}
	if err := leave(ctx, e, n, nil); err != nil {
		return warnings, err
	}
	return warnings, move.DeleteUnusedFences(ctx, e, n)
}
