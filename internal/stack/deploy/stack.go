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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retained"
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

// Finish cleans up after a rollout, even if ctx is cancelled. It destroys the removed services, and adjusts the network to the remaining instances.
// It then tags the volumes if the rollout succeeded, and deletes the unused ones if it failed. applyErr is the error of the apply.
// results has one element per service, or is empty if the rollout has not begun.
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
	return errors.Join(append(errs, s.finishVolumes(ctx, e.Volumes(pools), applyErr))...)
}

func (s Stack) finishVolumes(ctx context.Context, store *volume.Store, applyErr error) error {
	volumes, err := store.OfOwner(ctx, s.Network.Owner)
	for name, v := range volumes {
		if applyErr != nil {
			err = errors.Join(err, store.DeleteUnused(ctx, v))
		} else {
			err = errors.Join(err, store.Tag(ctx, v, s.Tags[name]))
		}
	}
	return err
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
	if err := reduceToLayout(ctx, e, n, nil); err != nil {
		return warnings, err
	}
	return warnings, move.DeleteUnusedFences(ctx, e, n)
}
