package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file assigns fixed IP addresses to replicas, and adds missing fences to existing instances. A fence is a profile that can keep the stack's
// instances on one node from starting; see app.FenceName.

// assignAddresses returns a copy of the services with an address for each new instance. It also adds a fixed address and a fence to existing instances
// that lack them, which needs no restart.
func (s Stack) assignAddresses(ctx context.Context, e *rollout.Engine) (services []plan.Request, err error) {
	bridges, err := s.Network.ReadAddressed(ctx, e.Incus)
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	for _, want := range s.Services {
		observed, err := e.ObserveIn(ctx, project, want.App.Name)
		if err != nil {
			return nil, err
		}

		want.Spots = maps.Clone(want.Spots) // the node and address of each replica
		for key, placement := range want.Spots {
			name := app.StableName(want.App.Name, want.Replicas.Single(), key)
			current := cmp.Or(observed.Replicas[key], &inventory.Replica{}).Active
			if !inventory.FixedAddress(want.App.Devices).IsValid() { // the configuration sets no address itself
				placement.Address = chooseAddress(bridges[want.App.Network].Slots[name], current, want.StartsFirst())
			}
			want.Spots[key] = placement

			if current == nil || current.Suspended { // Suspended: an update has stopped it in order to replace it
				continue
			}
			slot := bridges[app.NetworkOf(current.Devices["eth0"])].Slots[name] // on the instance's present bridge, which the update may change
			const startsAlongside = false
			address := chooseAddress(slot, current, startsAlongside)
			if err := s.ensureAddressAndFence(ctx, e, project, current, address); err != nil {
				return nil, fmt.Errorf("could not give %s a fixed address: %w", current.Name, err)
			}
		}
		services = append(services, want)
	}
	return services, nil
}

// chooseAddress picks one of the addresses that are reserved for a replica (its slot). It returns the address of the current instance, or else the first
// address. If startsAlongside is set, the new instance will run at the same time as the current one, so it gets the slot's other address.
func chooseAddress(slot network.Slot, current *inventory.Instance, startsAlongside bool) netip.Addr {
	if len(slot.Addresses) == 0 {
		return netip.Addr{}
	}
	index := 0
	if current != nil {
		index = slices.Index(slot.Addresses, inventory.FixedAddress(current.Devices)) // -1 if it has none of them
	}
	if current != nil && startsAlongside {
		return slot.Addresses[(max(index, 0)+1)%len(slot.Addresses)]
	}
	return slot.Addresses[max(index, 0)]
}

// ensureAddressAndFence gives an existing instance the fixed address if it has none, and the fence of its node if that is missing.
func (s Stack) ensureAddressAndFence(ctx context.Context, e *rollout.Engine, project inventory.Project, i *inventory.Instance, address netip.Addr) error {
	fence := app.FenceName(s.Network.Project, s.Network.Owner, i.Node)
	needsAddress := address.IsValid() && !inventory.FixedAddress(i.Devices).IsValid()
	needsFence := slices.Contains(s.FencedNodes, i.Node) && !slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool {
		return raw.Name == i.Name && slices.Contains(raw.Profiles, fence)
	})
	if !needsAddress && !needsFence {
		return nil
	}

	return retry.WhileTemporary(ctx, e.Clock, func() error {
		return e.Instances().Change(ctx, i.Name, func(raw *incus.Instance) incus.InstancePut {
			put := raw.Put()
			if needsAddress {
				put.Devices = inventory.WithAddress(put.Devices, address, netip.Prefix{}) // it runs with DHCP
			}
			if needsFence && !slices.Contains(put.Profiles, fence) {
				put.Profiles = append(slices.Clone(put.Profiles), fence)
			}
			return put
		})
	})
}
