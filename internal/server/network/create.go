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

// Incus needs a second for each write to a bridge, so a new one gets its addresses, its peers, its hub and its rules when it is created.

// hubsOfMissing returns the hubs that the missing bridges will use, by name.
func (v view) hubsOfMissing() map[string]hub {
	v.own = slices.Clone(v.own)
	for _, b := range v.missing {
		v.own = append(v.own, v.newSegment(b, netip.Prefix{}))
	}
	return v.withOwn(v.next).where(func(e entry) bool { return e.Stack == v.Owner && !e.Gateway.IsValid() }).hubs(v.Project)
}

// provideHubs creates the hubs that the missing bridges lack. A hub admits a subnet only later, when its bridge exists.
func (v view) provideHubs(ctx context.Context) (hubBridges, error) {
	hubs := hubBridges{}
	needed := v.hubsOfMissing()
	for _, name := range slices.Sorted(maps.Keys(needed)) {
		have, err := needed[name].read(ctx, v.server)
		if err != nil {
			return nil, err
		}
		if have.hasBridge() && have.rules != nil {
			hubs[name] = *have.bridge
			continue
		}

		hubs[name], err = v.writeHub(ctx, have)
		if err != nil {
			return nil, err
		}
	}
	return hubs, nil
}

// createMissing needs the Lock.
func (v view) createMissing(ctx context.Context) error {
	if len(v.hubsOfMissing()) == 0 && v.layout.IsShared(v.Owner) { // the roster may still lack the first stack of a network
		if err := v.readOthers(ctx, true); err != nil {
			return err
		}
	}
	hubs, err := v.provideHubs(ctx)
	if err != nil {
		return err
	}

	for _, b := range v.missing {
		if err := v.deleteIncomplete(ctx, v.server, v.On(b).Name()); err != nil {
			return fmt.Errorf("could not set up network %s: %w", v.On(b).Name(), err)
		}
	}

	return v.withSubnets(ctx, func(used uses) (incus.Network, error) {
		planned, err := v.withMissing(ctx, used)
		if err != nil {
			return incus.Network{}, err
		}

		for _, s := range planned.own[len(v.own):] {
			if err := planned.create(ctx, s, hubs); err != nil {
				return s.Network, fmt.Errorf("could not set up network %s: %w", s.Name, err)
			}
			v.own = append(slices.Clip(v.own), s)
			v.missing = v.missing[1:]
		}
		return incus.Network{}, nil
	})
}

// withMissing returns the view as it will be with the missing bridges.
func (v view) withMissing(ctx context.Context, used uses) (view, error) {
	for _, b := range v.missing {
		subnet, err := v.On(b).choose(used, v.layout)
		if err != nil {
			return v, fmt.Errorf("could not set up network %s: %w", v.On(b).Name(), err)
		}
		s := v.newSegment(b, subnet)
		used = append(slices.Clip(used), use{subnet, "network " + s.Name})

		s.Addressing, err = v.allocate(ctx, s, v.layout.only(b))
		if err != nil {
			return v, err
		}
		v.own = append(slices.Clip(v.own), s)
	}

	v.next = v.withOwn(v.next)
	return v, nil
}

func (v view) newSegment(b Bridge, subnet netip.Prefix) segment {
	n := incus.Network{Name: v.On(b).Name(), Type: "bridge", Config: v.tags()}
	n.Config["ipv4.address"] = subnet.String()
	n.Config["ipv4.nat"] = "true"
	n.Config["ipv6.address"] = "none"
	if v.Uplink != "" {
		n.Type = "ovn"
		n.Config["network"] = v.Uplink
	}
	return segment{n, v.layout.on(b)}
}

func (v view) create(ctx context.Context, s segment, hubs hubBridges) error {
	if s.Type == "bridge" {
		if err := v.provideACL(ctx, s); err != nil {
			return err
		}
	}

	config := maps.Clone(s.Config)
	maps.Copy(config, v.changes(s, hubs))
	return v.server.CreateNetwork(ctx, s.Name, s.Type, config)
}

// provideACL leaves the rules of an existing ACL to writeRules.
func (v view) provideACL(ctx context.Context, s segment) error {
	owner := Network{Project: v.Project, Owner: s.owner()}
	have, _, err := v.server.GetNetworkACL(ctx, s.Name)
	if err == nil {
		return owner.check("ACL "+s.Name, have.Config)
	}
	if !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not read ACL %s: %w", s.Name, err)
	}

	acl := incus.NetworkACL{Name: s.Name, Config: owner.tags()}
	v.editOf(s, s.owner() == v.Owner)(&acl)
	acl.Ingress, err = firewall{s, v.server, v.list}.rules(ctx, acl.Ingress)
	if err == nil {
		err = v.server.CreateNetworkACL(ctx, acl)
	}
	if err != nil {
		return fmt.Errorf("could not create ACL %s: %w", s.Name, err)
	}
	return nil
}
