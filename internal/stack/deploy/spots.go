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

// This file gives the replicas their fixed addresses and their fences.

// takeSpots returns the services with the addresses of their new instances, and gives the present ones what they lack. That restarts none.
func (s Stack) takeSpots(ctx context.Context, e *rollout.Engine) (services []plan.Request, err error) {
	bridges, err := s.Network.ReadAddressed(ctx, e.Incus)
	if err != nil {
		return nil, err
	}
	project, err := inventory.ReadProject(ctx, e.Incus, inventory.NoStates)
	if err != nil {
		return nil, err
	}

	for _, want := range s.Services {
		seen, err := e.ObserveIn(ctx, project, want.App.Name)
		if err != nil {
			return nil, err
		}

		want.Spots = maps.Clone(want.Spots)
		for key, spot := range want.Spots {
			name := app.StableName(want.App.Name, want.Replicas.Single(), key)
			present := cmp.Or(seen.Replicas[key], &inventory.Replica{}).Active
			if !inventory.FixedAddress(want.App.Devices).IsValid() {
				spot.Address = chooseAddress(bridges[want.App.Network].Slots[name], present, want.StartsFirst())
			}
			want.Spots[key] = spot

			if present == nil || present.Suspended {
				continue
			}
			slot := bridges[present.Devices["eth0"]["network"]].Slots[name]
			if err := s.pin(ctx, e, project, present, chooseAddress(slot, present, false)); err != nil {
				return nil, fmt.Errorf("could not give %s a fixed address: %w", present.Name, err)
			}
		}
		services = append(services, want)
	}
	return services, nil
}

// chooseAddress returns the address of a replica's instance, or the other one for an instance that starts beside it.
func chooseAddress(slot network.Slot, present *inventory.Instance, beside bool) netip.Addr {
	if len(slot.Addresses) == 0 {
		return netip.Addr{}
	}
	at := 0
	if present != nil {
		at = slices.Index(slot.Addresses, inventory.FixedAddress(present.Devices))
	}
	if present != nil && beside {
		return slot.Addresses[(max(at, 0)+1)%len(slot.Addresses)]
	}
	return slot.Addresses[max(at, 0)]
}

// pin gives an instance of an earlier apply an address, unless it has one, and the fence of its node.
func (s Stack) pin(ctx context.Context, e *rollout.Engine, project inventory.Project, i *inventory.Instance, address netip.Addr) error {
	fence := app.FenceName(s.Network.Project, s.Network.Owner, i.Node)
	needsAddress := address.IsValid() && !inventory.FixedAddress(i.Devices).IsValid()
	needsFence := slices.Contains(s.Fenced, i.Node) && !slices.ContainsFunc(project.Instances, func(raw incus.Instance) bool {
		return raw.Name == i.Name && slices.Contains(raw.Profiles, fence)
	})
	if !needsAddress && !needsFence {
		return nil
	}
	return retry.WhileTemporary(ctx, e.Clock, func() error {
		return e.Instances().Change(ctx, i.Name, func(raw *incus.Instance) incus.InstancePut {
			put := raw.Put()
			if needsAddress {
				put.Devices = inventory.WithAddress(put.Devices, address)
			}
			if needsFence && !slices.Contains(put.Profiles, fence) {
				put.Profiles = append(slices.Clone(put.Profiles), fence)
			}
			return put
		})
	})
}
