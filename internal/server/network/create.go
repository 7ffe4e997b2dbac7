package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file creates the bridges that a stack's layout needs and the server lacks. Each write to a bridge takes Incus about a second, so a new bridge
// is created with its complete configuration: addresses, peers, hub and firewall rules.
//
// Peers are the bridges that have a Compose network in common, and a hub holds the firewall rules and DNS names for the peers in other stacks. The roster
// is the stored index of the project's bridges. The methods have v by value, so their changes to it don't reach the caller.

// hubsForNewBridges returns the hubs that the missing bridges will use, keyed by name.
func (v stackView) hubsForNewBridges() map[string]hub {
	// Add the missing bridges as placeholders without a subnet, to find out which hubs the roster would assign to them.
	v.desiredBridges = slices.Clone(v.desiredBridges)
	for _, b := range v.bridgesToCreate {
		v.desiredBridges = append(v.desiredBridges, v.newBridge(b, netip.Prefix{}))
	}

	// The placeholders that were just added are the stack's only bridges without a subnet.
	isMissing := func(e rosterEntry) bool { return e.Stack == v.Owner && !e.Gateway.IsValid() }
	return v.withDesiredBridges(v.desiredRoster).where(isMissing).hubs(v.Project)
}

// ensureHubs returns the hubs for the missing bridges, and creates those that don't exist. The subnets of the new bridges are added to the hubs
// later, once the bridges exist.
func (v stackView) ensureHubs(ctx context.Context) (hubBridges, error) {
	hubs := hubBridges{}
	needed := v.hubsForNewBridges()
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		current, err := needed[name].read(ctx, v.server)
		if err != nil {
			return nil, err
		}
		if current.hasBridge() && current.currentACL != nil {
			hubs[name] = *current.bridge
			continue
		}

		hubs[name], err = v.writeHub(ctx, current)
		if err != nil {
			return nil, err
		}
	}
	return hubs, nil
}

// createMissing creates the missing bridges and their hubs. The caller must hold the Lock.
func (v stackView) createMissing(ctx context.Context) error {
	// No hub is needed if the roster shows no other stack on the shared Compose networks. But such a stack may be missing from the roster, so look for its
	// bridges before relying on that.
	if len(v.hubsForNewBridges()) == 0 && v.layout.IsShared(v.Owner) {
		const readUnlisted = true
		if err := v.computeRosters(ctx, readUnlisted); err != nil {
			return err
		}
	}
	hubs, err := v.ensureHubs(ctx)
	if err != nil {
		return err
	}

	for _, b := range v.bridgesToCreate {
		if err := v.deleteIncomplete(ctx, v.server, v.ForBridge(b).Name()); err != nil {
			return fmt.Errorf("could not set up network %s: %w", v.ForBridge(b).Name(), err)
		}
	}

	// Another apply may take the same subnet at the same moment. The function then returns the bridge that has failed, and is called again.
	return v.createWithRetry(ctx, func(used usedSubnets) (incus.Network, error) {
		planned, err := v.withPlannedBridges(ctx, used)
		if err != nil {
			return incus.Network{}, err
		}

		// Record each created bridge in v, so that a retry with new subnets continues with the remaining bridges.
		newBridges := planned.desiredBridges[len(v.desiredBridges):]
		for _, s := range newBridges {
			if err := planned.createBridge(ctx, s, hubs); err != nil {
				return s.Network, fmt.Errorf("could not set up network %s: %w", s.Name, err)
			}
			v.desiredBridges = append(slices.Clip(v.desiredBridges), s)
			v.bridgesToCreate = v.bridgesToCreate[1:]
		}
		return incus.Network{}, nil
	})
}

// withPlannedBridges returns a copy of the view that includes the missing bridges, each with a subnet and its fixed addresses. It writes nothing.
func (v stackView) withPlannedBridges(ctx context.Context, used usedSubnets) (stackView, error) {
	for _, b := range v.bridgesToCreate {
		subnet, err := v.ForBridge(b).chooseSubnet(used, v.layout)
		if err != nil {
			return v, fmt.Errorf("could not set up network %s: %w", v.ForBridge(b).Name(), err)
		}
		s := v.newBridge(b, subnet)
		used = append(slices.Clip(used), usedSubnet{subnet, "network " + s.Name})

		s.Addressing, err = v.allocate(ctx, s, v.layout.membersOn(b))
		if err != nil {
			return v, err
		}
		v.desiredBridges = append(slices.Clip(v.desiredBridges), s)
	}

	v.desiredRoster = v.withDesiredBridges(v.desiredRoster)
	return v, nil
}

// newBridge returns the initial state of a bridge, or of an OVN overlay if the stack has an uplink.
func (v stackView) newBridge(b Bridge, subnet netip.Prefix) bridgeState {
	n := incus.Network{Name: v.ForBridge(b).Name(), Type: "bridge", Config: v.tags()}
	n.Config["ipv4.address"] = subnet.String()
	n.Config["ipv4.nat"] = "true"
	n.Config["ipv6.address"] = "none"
	if v.Uplink != "" {
		n.Type = "ovn"
		n.Config["network"] = v.Uplink
	}
	return bridgeState{n, v.layout.summarize(b)}
}

// createBridge creates a bridge. It creates the ACL first, because the bridge's config refers to it.
func (v stackView) createBridge(ctx context.Context, s bridgeState, hubs hubBridges) error {
	if s.Type == "bridge" { // not an OVN overlay
		if err := v.ensureACL(ctx, s); err != nil {
			return err
		}
	}

	config := maps.Clone(s.Config)
	maps.Copy(config, v.configChanges(s, hubs))
	return v.server.CreateNetwork(ctx, s.Name, s.Type, config)
}

// ensureACL creates the ACL of a bridge if it is missing. For an existing ACL, it only checks the owner; writeRules updates the rules.
func (v stackView) ensureACL(ctx context.Context, s bridgeState) error {
	owner := Network{Project: v.Project, Owner: s.owner()}
	current, _, err := v.server.GetNetworkACL(ctx, s.Name)
	if err == nil {
		return owner.checkOwnership("ACL "+s.Name, current.Config)
	}
	if !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not read ACL %s: %w", s.Name, err)
	}

	acl := incus.NetworkACL{Name: s.Name, Config: owner.tags()}
	addAntiSpoofing := s.owner() == v.Owner // not for the bridge of another stack
	v.aclEdit(s, addAntiSpoofing)(&acl)
	acl.Ingress, err = firewall{s, v.server, v.instances}.ingressRules(ctx, acl.Ingress)
	if err == nil {
		err = v.server.CreateNetworkACL(ctx, acl)
	}
	if err != nil {
		return fmt.Errorf("could not create ACL %s: %w", s.Name, err)
	}
	return nil
}
