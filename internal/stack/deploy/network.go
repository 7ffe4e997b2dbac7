package deploy

import (
	"context"
	"errors"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/move"
)

// During a rollout, the network has the layouts of both the old and the new instances (Connect). Afterwards it is reduced to the layout of those
// that remain (finishNetwork).

// The values for the argument deletesOthers of connect.
const (
	deleteOtherBridges = true
	keepOtherBridges   = false
)

// connect creates and configures the bridges of a layout, and retries after temporary errors. If deletesOthers is set, it deletes the stack's other bridges.
func connect(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout, deletesOthers bool) error {
	return retry.WhileTemporary(ctx, e.Clock, func() error { return n.Connect(ctx, e.Incus, e.LockNetworks, l, deletesOthers) })
}

// mayHaveLinks reports whether the stack may have links and fences, which takes fixed addresses before or after the apply.
func (s Stack) mayHaveLinks() bool {
	return slices.ContainsFunc(slices.Concat(s.Layout, s.FormerLayout), func(m network.Member) bool { return m.HasFixedAddress })
}

// Connect prepares the network for the rollout, during which both the old and the new instances must be able to run. It returns a copy of the stack whose
// services have the fixed addresses of their new instances.
func (s Stack) Connect(ctx context.Context, e *rollout.Engine, stackLinks *Links) (Stack, error) {
	err := connect(ctx, e, s.Network, slices.Concat(s.Layout, s.FormerLayout), keepOtherBridges)
	if err != nil || !s.mayHaveLinks() {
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

// finishNetwork adjusts the bridges, their links and the fences to a layout.
func (s Stack) finishNetwork(ctx context.Context, e *rollout.Engine, l network.Layout) error {
	if !s.mayHaveLinks() {
		return connect(ctx, e, s.Network, l, deleteOtherBridges)
	}

	errs := []error{reduceToLayout(ctx, e, s.Network, l), (&Links{Engine: e, Network: s.Network}).Provide(ctx, s.Services, existingOnly)}
	if s.OnCluster {
		errs = append(errs, move.DeleteUnusedFences(ctx, e, s.Network))
	}
	return errors.Join(errs...)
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
	case applyErr == nil || isNew: // a new stack has no other layout
		return s.Layout
	case !begun || errors.Is(applyErr, rollout.ErrRolledBack):
		return s.FormerLayout
	}
	return slices.Concat(s.Layout, s.FormerLayout) // the rollout failed without a rollback, so instances of both versions may remain
}

// reduceToLayout changes the network to layout l, and deletes the bridges that are not in it. It deletes the links of those bridges first, because Incus
// can't delete a bridge that is in use.
func reduceToLayout(ctx context.Context, e *rollout.Engine, n network.Network, l network.Layout) error {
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
