// Package deploy provides the network and the volumes that a stack's services need, before and after their rollout. Its caller, package operation, holds
// the locks.
//
// On a cluster, the network includes links and fences. A link is a helper container that resolves the names of replicas and tunnels packets between nodes
// (see package links). A fence is a profile that can keep the stack's instances on one node from starting (see app.FenceName).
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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// Stack describes the deployment of a stack: a group of Apps (its services) with their own networks and volumes.
type Stack struct {
	Network      network.Network
	Services     []plan.Request               // in start order; a service without replicas is being removed
	Layout       network.Layout               // the desired bridges and DNS names of the services
	FormerLayout network.Layout               // the layout before this apply
	Tags         map[string]map[string]string // the tags to set after a successful apply, keyed by volume name
	Imports      []Import
	Shared       Shared
	Pools        []string // the storage pools to search if the client can't list all pools
	Stopped      []string // the App names of the services with running = false

	OnCluster       bool
	FencedNodes     []string // the nodes on which the stack's instances get a fence
	IsFormerPartial bool     // FormerLayout lacks the services on an offline node that the apply continues without
}

// Volumes returns the volumes of a stack, keyed by name. pools are the storage pools to search if the client can't list all pools.
func Volumes(ctx context.Context, e *rollout.Engine, stack string, pools []string) (map[string]volume.Stored, error) {
	return e.Volumes(pools).OfOwner(ctx, stack)
}

// The values for the argument deletesOthers of connect.
const (
	deleteOtherBridges = true
	keepOtherBridges   = false
)

// connect creates and configures the bridges of a layout, and retries after temporary errors. If deletesOthers is set, it deletes the stack's other bridges.
func connect(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout, deletesOthers bool) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error { return n.Connect(ctx, e.Incus, e.LockNetworks, l, deletesOthers) })
}

// hasAddresses reports whether the stack has fixed addresses before or after the apply. Only such a stack has links and fences.
func (s Stack) hasAddresses() bool {
	return slices.ContainsFunc(slices.Concat(s.Layout, s.FormerLayout), func(m network.Member) bool { return m.HasFixedAddress })
}

// Connect prepares the network for the rollout, during which both the old and the new instances must be able to run. It returns a copy of the stack whose
// services have the fixed addresses of their new instances.
func (s Stack) Connect(ctx context.Context, e *rollout.Engine, stackLinks *Links) (Stack, error) {
	err := connect(ctx, e, s.Network, slices.Concat(s.Layout, s.FormerLayout), keepOtherBridges)
	if err != nil || !s.hasAddresses() {
		return s, err
	}

	if err := move.ProvideFences(ctx, e, s.Network, s.FencedNodes); err != nil {
		return s, err
	}
	addressed, err := s.assignAddresses(ctx, e)
	if err != nil {
		return s, err
	}
	s.Services = addressed

	if err := stackLinks.Provide(ctx, s.Services, includePlanned); err != nil {
		return s, err
	}
	return s, stackLinks.Await(ctx)
}

// AfterMove returns the stack for the main rollout, after a separate rolling update has moved the services that only change nodes. In the result, those
// services use the given strategy, and FormerLayout already contains their new layout.
func (s Stack) AfterMove(strategy plan.StackStrategy) Stack {
	s.Services = slices.Clone(s.Services)
	for n, want := range s.Services {
		if !want.StartsFirst() { // it was not part of the rolling update
			continue
		}
		s.Services[n].Stack = strategy

		// Replace the service's entry in FormerLayout with the one in Layout.
		isOwn := func(m network.Member) bool { return m.App == want.App.Name }
		s.FormerLayout = append(slices.DeleteFunc(slices.Clone(s.FormerLayout), isOwn), s.Layout[slices.IndexFunc(s.Layout, isOwn)])
	}
	return s
}

// applyFinalLayout changes the network to layout l, and deletes the bridges that are not in it. It deletes the links of those bridges first, because Incus
// can't delete a bridge that is in use.
func applyFinalLayout(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout) error {
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return err
	}

	// A link's tag app.KeyLink holds the name of its bridge.
	stays := func(raw incus.Instance) bool {
		return slices.ContainsFunc(l.Bridges(), func(b network.Bridge) bool { return n.ForBridge(b).Name() == raw.Config[app.KeyLink] })
	}
	if err := links.Delete(ctx, e, slices.DeleteFunc(links.Of(project, n.Owner), stays)); err != nil {
		return err
	}

	return connect(ctx, e, n, l, deleteOtherBridges)
}

// finishNetwork adjusts the bridges, their links and the fences to a layout.
func (s Stack) finishNetwork(ctx context.Context, e *rollout.Engine, l network.Layout) error {
	if !s.hasAddresses() {
		return connect(ctx, e, s.Network, l, deleteOtherBridges)
	}

	errs := []error{applyFinalLayout(ctx, e, s.Network, l), (&Links{Engine: e, Network: s.Network}).Provide(ctx, s.Services, existingOnly)}
	if s.OnCluster {
		errs = append(errs, move.DeleteUnusedFences(ctx, e, s.Network))
	}
	return errors.Join(errs...)
}

// Finish cleans up after a rollout, even if ctx is cancelled. It adjusts the network to the remaining instances. It then tags the volumes if the rollout
// succeeded, and deletes the unused ones if it failed. applyErr is the error of the apply. results has one element per service, or is empty if the rollout
// has not begun.
func (s Stack) Finish(ctx context.Context, e *rollout.Engine, results []rollout.Result, applyErr error) error {
	ctx, stop := retry.Detached(ctx, retry.CleanupTimeout)
	defer stop()

	var errs []error
	pools := slices.Clone(s.Pools) // extended below by the pools that the services mount
	for n, result := range results {
		pools = append(pools, result.App.MountedPools()...)
		if want := s.Services[n]; applyErr == nil && len(want.ReplicaList()) == 0 {
			_, err := e.Destroy(ctx, want.App.Name, result.App) // the rollout has deleted the instances of this removed service, but not its image
			errs = append(errs, err)
		}
	}

	errs = append(errs, s.finishNetwork(ctx, e, s.layoutAfter(results, applyErr)))

	store := e.Volumes(pools)
	volumes, err := store.OfOwner(ctx, s.Network.Owner)
	for name, v := range volumes {
		if applyErr != nil {
			errs = append(errs, store.DeleteUnused(ctx, v))
		} else {
			errs = append(errs, store.Tag(ctx, v, s.Tags[name]))
		}
	}
	return errors.Join(append(errs, err)...)
}

// layoutAfter returns the network layout that the remaining instances need after an apply, or nil if the network is to be deleted.
func (s Stack) layoutAfter(results []rollout.Result, applyErr error) network.Layout {
	hasInstances := slices.ContainsFunc(results, func(r rollout.Result) bool { return !r.App.Empty() })
	begun := slices.ContainsFunc(results, func(r rollout.Result) bool { return r.Begun })
	isNew := len(s.FormerLayout) == 0

	switch {
	case s.IsFormerPartial: // FormerLayout is incomplete, so the network can't return to it
		return s.Layout
	case isNew && !hasInstances:
		return nil
	case isNew, applyErr == nil:
		return s.Layout
	case !begun, errors.Is(applyErr, rollout.ErrRolledBack):
		return s.FormerLayout
	}
	return slices.Concat(s.Layout, s.FormerLayout) // the rollout failed without a rollback, so instances of both versions may remain
}

// RecordNames tags the volumes of a stack with their Docker names, so that the stack can find them after it is renamed. named maps each Docker name to the
// name of the Incus volume.
func RecordNames(ctx context.Context, e *rollout.Engine, w retained.Workload, named map[string]string) error {
	past, err := retained.On(e).ReadDataHistory(ctx, w) // only needed for its list of the stack's volumes
	for dockerName, name := range named {
		if at := slices.IndexFunc(past.Volumes, func(v volume.Stored) bool { return v.Name == name }); at >= 0 {
			err = errors.Join(err, e.Volumes(nil).Tag(ctx, past.Volumes[at], map[string]string{app.KeyDockerName: dockerName}))
		}
	}
	return err
}

// Disconnect deletes the network and the fences of a stack whose services have been deleted. The volumes are kept, and it returns a warning for each.
func Disconnect(ctx context.Context, e *rollout.Engine, n network.Network, pools []string) (warnings app.Warnings, err error) {
	volumes, err := Volumes(ctx, e, n.Owner, pools)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(volumes)) {
		warnings = append(warnings, app.Warningf(volume.Kept, "volume %s was kept with its data. A new stack of this name "+
			"will use it again. To delete it, run `incus storage volume delete %s %[1]s`.", name, volumes[name].Pool))
	}
	if err := applyFinalLayout(ctx, e, n, nil); err != nil {
		return warnings, err
	}
	return warnings, move.DeleteUnusedFences(ctx, e, n)
}
