package appnetwork

import (
	"context"
	"errors"
	"fmt"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// What an error says about the present state.
const (
	nothingChanged = "Nothing was changed."
	mayBeCutOff    = "Its instances keep running, but may not reach other nodes until an apply succeeds."
)

func (n Network) failed(doing string, cause error, now string) error {
	return &rollout.Failure{Kind: cause, App: n.Want.Name, Doing: doing, Cause: cause, Now: []string{now}}
}

// locked calls do with the lock of the network, and with what the server has then.
func (n Network) locked(ctx context.Context, doing string, do func(context.Context, Network, serverState) error) error {
	engine, ctx, release, err := n.Engine.LockOwner(ctx, n.owner())
	if err != nil {
		return err
	}
	defer release()

	n.Engine = engine
	_ = engine.RestoreRules(ctx, n.owner()) // the next plan warns again
	f, err := n.read(ctx)
	if err != nil {
		return n.failed(doing, err, nothingChanged)
	}
	return do(ctx, n, f)
}

// Apply creates, changes or repairs the network, and returns its subnet. If it fails for a new network, it deletes that again.
func (n Network) Apply(ctx context.Context) (subnet addresses.Subnet, err error) {
	const doing = "set it up"
	err = n.locked(ctx, doing, func(ctx context.Context, n Network, f serverState) error {
		if err := n.check(ctx, f); err != nil {
			return n.failed(doing, err, nothingChanged)
		}

		var cause error
		subnet, cause = n.provide(ctx, f)
		switch {
		case cause == nil:
			return nil
		case f.bridge != nil:
			return n.failed(doing, cause, mayBeCutOff)
		case n.undoCreation(ctx) != nil:
			return n.failed(doing, cause, "Parts of it are left. The next apply continues with them.")
		}
		return n.failed(doing, cause, "The network was not created.")
	})
	return subnet, err
}

func (n Network) undoCreation(ctx context.Context) error {
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout)
	defer stop()
	f, err := n.read(ctx)
	if err != nil {
		return err
	}
	return n.delete(ctx, f)
}

func (n Network) provide(ctx context.Context, f serverState) (subnet addresses.Subnet, err error) {
	if n.changesSubnet(f) {
		if err := n.delete(ctx, f); err != nil {
			return subnet, err
		}
	}
	err = retry.WhileTemporary(ctx, n.Engine.Clock, func() error { return n.Engine.LockNetworks(ctx, n.provideBridge) })
	if err != nil {
		return subnet, err
	}

	f, err = n.readExisting(ctx)
	if err != nil {
		return subnet, err
	}
	return f.bridge.Subnet, n.provideLinks(ctx, f)
}

func (n Network) readExisting(ctx context.Context) (serverState, error) {
	f, err := n.read(ctx)
	if err == nil && f.bridge == nil {
		err = errors.New("its bridge was deleted meanwhile. Apply again")
	}
	return f, err
}

// provideBridge also writes a missing ledger. It needs the lock of the networks.
func (n Network) provideBridge(ctx context.Context) error {
	server := n.Engine.Incus
	f, err := n.read(ctx)
	if err != nil {
		return err
	}
	if f.bridge == nil {
		if err := n.Want.Create(ctx, server, f.nodes); err != nil {
			return err
		}
		if f, err = n.readExisting(ctx); err != nil {
			return err
		}
	}
	if len(f.nodes.Offline()) > 0 { // Incus changes no bridge, and a new ledger would lack the addresses on that node
		return nil
	}

	changes, err := n.Want.Changes(ctx, server, f.nodes, *f.bridge)
	if err == nil && len(changes) > 0 {
		err = server.PatchNetwork(ctx, n.Want.Name, changes)
	}
	if err != nil {
		return fmt.Errorf("could not change its bridge: %w", err)
	}

	have, err := addresses.Read(ctx, server, n.Want.Name)
	if err != nil || fits(have, *f.bridge) {
		return err
	}
	ledger := addresses.Allocations{Network: n.Want.Name, Project: n.Want.Project, Subnet: f.bridge.Subnet}
	return ledger.Reconcile(ledger.Observe(f.project.Instances), nil).Write(ctx, server)
}

func (n Network) provideLinks(ctx context.Context, f serverState) error {
	set := n.links(f)
	if mayWait(set) {
		return nil
	}

	defaults := plan.DesiredState{App: renderer.App{AppSpec: renderer.AppSpec{Profiles: []string{"default"}}}, Replicas: app.Replicas{Count: 1}}
	if err := set.Provide(ctx, []plan.Request{{DesiredState: defaults}}); err != nil {
		return err
	}
	return set.Await(ctx)
}

// Destroy deletes the network, unless it is in use. If it fails, it can be called again.
func (n Network) Destroy(ctx context.Context) error {
	const doing = "delete it"
	return n.locked(ctx, doing, func(ctx context.Context, n Network, f serverState) error {
		if err := f.checkNodes(); err != nil {
			return n.failed(doing, err, nothingChanged)
		}
		if f.bridge != nil && len(f.users()) > 0 {
			inUse := inventory.Refusal("these still use it: %s. Keep the resource until an apply has destroyed them, or has moved them to another network",
				inventory.Joined(f.users()))
			return n.failed(doing, inUse.Err, nothingChanged)
		}

		if err := n.delete(ctx, f); err != nil {
			return n.failed(doing, err, "The network is still in state, and may lack its links.")
		}
		return nil
	})
}

// delete ends with the bridge, by which a refresh finds the network.
func (n Network) delete(ctx context.Context, f serverState) error {
	if err := links.Delete(ctx, n.Engine, links.Of(f.project, n.owner())); err != nil {
		return err
	}
	if err := n.Engine.Incus.DeleteProfile(ctx, addresses.ProfileName(n.Want.Name)); err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not delete the profile with its addresses: %w", err)
	}
	return n.Want.Delete(ctx, n.Engine.Incus)
}

// DeleteLinks is the destroy of a replacement. The successor keeps the bridge with its instances, and gets links with new keys.
func (n Network) DeleteLinks(ctx context.Context) error {
	const doing = "replace its links"
	return n.locked(ctx, doing, func(ctx context.Context, n Network, f serverState) error {
		if err := f.checkNodes(); err != nil {
			return n.failed(doing, err, nothingChanged)
		}

		if err := links.Delete(ctx, n.Engine, links.Of(f.project, n.owner())); err != nil {
			return n.failed(doing, err, mayBeCutOff)
		}
		return nil
	})
}
