package appnetwork

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/firewall"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// These sentences tell the user in which state a failure has left the network.
const (
	nothingChanged = "Nothing was changed."
	mayBeCutOff    = "Its instances keep running, but may not reach other nodes until an apply succeeds."
)

// failure wraps cause in a *rollout.Failure. action completes the sentence "Could not ...", and now describes the resulting state.
func (n Network) failure(action string, cause error, now string) error {
	return &rollout.Failure{Kind: cause, App: n.Want.Name, Doing: action, Cause: cause, Now: []string{now}}
}

// withLock takes the network's lock, reads the state of the server, and calls do. The Network that do receives has an engine that holds the lock. action
// describes the operation in error messages.
func (n Network) withLock(ctx context.Context, action string, do func(context.Context, Network, serverState) error) error {
	engine, ctx, release, err := n.Engine.LockOwner(ctx, n.owner())
	if err != nil {
		return err
	}
	defer release()

	n.Engine = engine

	// Put back any of the network's firewall rules that the server has lost. An error is ignored, because the next plan warns about them again.
	_ = firewall.On(engine).RestoreRules(ctx, n.owner())
	state, err := n.read(ctx)
	if err != nil {
		return n.failure(action, err, nothingChanged)
	}
	return do(ctx, n, state)
}

// Apply creates, changes or repairs the network, and returns its subnet. If the creation of a new network fails, Apply deletes the parts that it has
// created.
func (n Network) Apply(ctx context.Context) (subnet addresses.Subnet, err error) {
	const action = "set it up"
	err = n.withLock(ctx, action, func(ctx context.Context, n Network, state serverState) error {
		if err := n.validate(ctx, state); err != nil {
			return n.failure(action, err, nothingChanged)
		}

		var cause error
		subnet, cause = n.reconcile(ctx, state)
		switch {
		case cause == nil:
			return nil
		case n.changesSubnet(state):
			return n.failure(action, cause, "No instance uses the network, which may be incomplete or gone. The next apply sets it up again.")
		case state.bridge != nil: // the network existed before this apply
			return n.failure(action, cause, mayBeCutOff)
		case n.undoCreation(ctx) != nil: // the network is new, and deleting its parts has failed too
			return n.failure(action, cause, "Parts of it are left. The next apply continues with them.")
		}
		return n.failure(action, cause, "The network was not created.")
	})
	return subnet, err
}

// undoCreation deletes what a failed creation has left, even if ctx is canceled.
func (n Network) undoCreation(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	state, err := n.read(ctx)
	if err != nil {
		return err
	}
	return n.delete(ctx, state)
}

// reconcile brings the bridge and then the links to the desired state. To change the subnet, it deletes the network and creates it again.
func (n Network) reconcile(ctx context.Context, state serverState) (subnet addresses.Subnet, err error) {
	if n.changesSubnet(state) {
		if err := n.delete(ctx, state); err != nil {
			return subnet, err
		}
	}

	err = retry.WhileTemporary(ctx, n.Engine.Clock, func() error { return n.Engine.LockNetworks(ctx, n.reconcileBridge) })
	if err != nil {
		return subnet, err
	}

	state, err = n.readExisting(ctx)
	if err != nil {
		return subnet, err
	}
	return state.bridge.Subnet, n.reconcileLinks(ctx, state)
}

// readExisting is like read, but returns an error if the bridge doesn't exist.
func (n Network) readExisting(ctx context.Context) (serverState, error) {
	state, err := n.read(ctx)
	if err == nil && state.bridge == nil {
		err = errors.New("its bridge was deleted meanwhile. Apply again")
	}
	return state, err
}

// reconcileBridge creates or updates the bridge, and rebuilds the IP allocation table if it is missing or doesn't match the bridge. The caller must hold
// the lock of rollout.Engine.LockNetworks.
func (n Network) reconcileBridge(ctx context.Context) error {
	server := n.Engine.Incus
	state, err := n.read(ctx)
	if err != nil {
		return err
	}
	if state.bridge == nil {
		if err := n.Want.Create(ctx, server, state.nodes); err != nil {
			return err
		}
		if state, err = n.readExisting(ctx); err != nil {
			return err
		}
	}

	// While a node is offline, Incus can't change a bridge, and a rebuilt allocation table would lack the addresses on that node.
	if len(state.nodes.Offline()) > 0 {
		return nil
	}

	changes, err := n.Want.Changes(ctx, server, state.nodes, *state.bridge)
	if err == nil && len(changes) > 0 {
		err = server.PatchNetwork(ctx, n.Want.Name, changes)
	}
	if err != nil {
		return fmt.Errorf("could not change its bridge: %w", err)
	}

	stored, err := addresses.Read(ctx, server, n.Want.Name)
	if err != nil || allocationsMatch(stored, *state.bridge) {
		return err
	}
	allocations := addresses.Allocations{Network: n.Want.Name, Project: n.Want.Project, Subnet: state.bridge.Subnet}
	inUse := allocations.Observe(state.project.Instances)
	return allocations.Reconcile(inUse, nil).Write(ctx, server) // nil: an empty table has no unused addresses to release
}

// reconcileLinks creates or replaces the links as needed, and waits until they can reach each other.
func (n Network) reconcileLinks(ctx context.Context, state serverState) error {
	set := n.linkSet(state)
	if shouldDeferLinkUpdate(set) { // the links work, but a node is offline, and would not learn the encryption key of a new link
		return nil
	}

	// Provide puts the root disk of a new link into the storage pool of its owner's Apps. A network has no Apps, so pass one with the default profile.
	defaults := plan.DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{Profiles: []string{"default"}}}, Replicas: app.Replicas{Count: 1}}
	if err := set.Provide(ctx, []plan.Request{{DesiredState: defaults}}); err != nil {
		return err
	}
	return set.Await(ctx)
}

// Destroy deletes the network, unless it is in use. If it fails, it can be called again.
func (n Network) Destroy(ctx context.Context) error {
	const action = "delete it"
	return n.withLock(ctx, action, func(ctx context.Context, n Network, state serverState) error {
		if err := state.checkAllNodesOnline(); err != nil {
			return n.failure(action, err, nothingChanged)
		}
		if state.bridge != nil && len(state.users()) > 0 {
			inUse := inventory.Refusal("these still use it: %s. Keep the resource until an apply has destroyed them, or has moved them to another network",
				inventory.Joined(state.users()))
			return n.failure(action, inUse.Err, nothingChanged)
		}

		if err := n.delete(ctx, state); err != nil {
			return n.failure(action, err, "The network is still in state, and may lack its links.")
		}
		return nil
	})
}

// delete removes the links, the Incus profile that stores the IP allocation table, and the bridge. The bridge goes last, because a refresh finds the
// network by its bridge, and must still find a network that is only partly deleted.
func (n Network) delete(ctx context.Context, state serverState) error {
	if err := links.Delete(ctx, n.Engine, links.Of(state.project, n.owner())); err != nil {
		return err
	}
	if err := n.Engine.Incus.DeleteProfile(ctx, addresses.ProfileName(n.Want.Name)); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete the profile with its addresses: %w", err)
	}
	return n.Want.Delete(ctx, n.Engine.Incus)
}

// DeleteLinks takes the place of Destroy when Terraform replaces the resource. The new resource adopts the bridge with its instances, and creates links
// with new encryption keys.
func (n Network) DeleteLinks(ctx context.Context) error {
	const action = "replace its links"
	return n.withLock(ctx, action, func(ctx context.Context, n Network, state serverState) error {
		if err := state.checkAllNodesOnline(); err != nil {
			return n.failure(action, err, nothingChanged)
		}

		if err := links.Delete(ctx, n.Engine, links.Of(state.project, n.owner())); err != nil {
			return n.failure(action, err, mayBeCutOff)
		}
		return nil
	})
}
