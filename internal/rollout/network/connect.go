package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// Lock calls write while no other apply changes the bridges that stacks share.
type Lock func(ctx context.Context, write func(context.Context) error) error

// view is the bridges of a project's stacks, with the members that a layout gives to those of one stack.
type view struct {
	Network
	server  Incus
	list    inventory.Project
	nodes   fleet.Fleet // only if a member has fixed addresses
	all     []segment
	own     []segment // those of the layout, and those that it has left to other instances
	others  []segment // those of other stacks that are peers, or have been
	missing []Bridge
	unused  []string
}

// read leaves the bridges that the layout lacks as they are, unless it is final.
func (n Network) read(ctx context.Context, server Incus, l Layout, final bool) (v view, err error) {
	v = view{Network: n, server: server, missing: l.Bridges()}
	networks, err := server.GetNetworks(ctx)
	if err != nil {
		return v, fmt.Errorf("could not list the networks: %w", err)
	}
	v.list, err = inventory.ReadProject(ctx, server, inventory.AllStates)
	if err != nil {
		return v, err
	}
	if slices.ContainsFunc(l, func(m Member) bool { return m.Addressed }) {
		v.nodes, err = fleet.Read(ctx, server)
		if err != nil {
			return v, err
		}
	}
	var touched []segment
	for _, have := range networks {
		s := segmentOf(have)
		if have.Config[app.KeyProject] != n.Project || s.owner() == "" {
			continue
		}
		if n.owns(have.Config) {
			if err := app.CheckFormatTag("network "+have.Name, have.Config); err != nil {
				return v, err
			}
			surplus := n.surplusOf(v.list.Where(s.attached), l, final)
			switch at := slices.IndexFunc(v.missing, func(b Bridge) bool { return n.On(b).Name() == have.Name }); {
			case at >= 0 && have.Config["network"] != n.Uplink:
				return v, fmt.Errorf("%w: network %s has the uplink %q. To change uplink, destroy the stack first",
					inventory.ErrRefused, have.Name, have.Config["network"])
			case at >= 0 && incomplete(have):
				continue
			case at >= 0:
				s.members = l.on(v.missing[at])
				s.Addressing, err = v.allocate(have, networks, l.only(v.missing[at]))
				if err != nil {
					return v, err
				}
				v.own, v.missing = append(v.own, s), slices.Delete(v.missing, at, at+1)
			case surplus == keepAsItIs:
			case surplus == deleteBridge:
				s.members, v.unused = members{}, append(v.unused, s.Name)
			default:
				s.members = members{}
				v.own = append(v.own, s)
			}
			touched = append(touched, segmentOf(have), s)
		}
		v.all = append(v.all, s)
	}
	v.others = slices.DeleteFunc(slices.Clone(v.all), func(s segment) bool { return s.owner() == n.Owner || len(s.peers(touched)) == 0 })
	return v, nil
}

// changes returns the keys of a bridge that are not as they should be.
func (v view) changes(s segment) map[string]string {
	config := s.config(s.peers(v.all))
	maps.DeleteFunc(config, func(key, value string) bool { return s.Config[key] == value })
	return config
}

func (v view) matches(ctx context.Context, bridges []segment) (bool, error) {
	if same := len(v.missing)+len(v.unused) == 0; !same || v.Uplink != "" {
		return same, nil
	}
	for _, s := range bridges {
		acl, _, err := firewall{s, v.server, v.list}.next(ctx, s.openTo(s.peers(v.all)))
		if err != nil || acl != nil || len(v.changes(s)) > 0 {
			return false, err
		}
	}
	return true, nil
}

// Matches reports whether the bridges of a layout exist, with their names and firewalls.
func (n Network) Matches(ctx context.Context, server Incus, l Layout) (bool, error) {
	v, err := n.read(ctx, server, l, false)
	if err != nil || len(l) == 0 {
		return false, err
	}
	return v.matches(ctx, v.own)
}

// Peers returns the other stacks that share a network with a layout.
func (n Network) Peers(ctx context.Context, server Incus, l Layout) (stacks []string, err error) {
	v, err := n.read(ctx, server, l, false)
	for _, other := range v.others {
		stacks = append(stacks, other.owner())
	}
	return stacks, err
}

// Exists reports whether the stack has a network.
func (n Network) Exists(ctx context.Context, server Incus) (bool, error) {
	all, err := server.GetNetworks(ctx)
	return slices.ContainsFunc(all, func(have incus.Network) bool { return n.owns(have.Config) }), err
}

// Connect creates the missing bridges of a layout, and updates their names and firewalls, and those of their peers. If the layout is final,
// it deletes the stack's other bridges.
func (n Network) Connect(ctx context.Context, server Incus, lock Lock, l Layout, final bool) error {
	v, err := n.read(ctx, server, l, final)
	if err == nil && len(v.missing) > 0 {
		for _, b := range v.missing {
			if err := n.On(b).create(ctx, server, l); err != nil {
				return fmt.Errorf("could not set up network %s: %w", n.On(b).Name(), err)
			}
		}
		v, err = n.read(ctx, server, l, final) // of two stacks that are created at once, at least one now sees the other
	}
	if err != nil {
		return err
	}
	if !v.shared() {
		return v.write(ctx, len(l) == 0)
	}
	if matches, err := v.matches(ctx, slices.Concat(v.own, v.others)); matches && err == nil {
		return nil
	}
	return lock(ctx, func(ctx context.Context) error {
		if v, err = n.read(ctx, server, l, final); err != nil {
			return err
		}
		return v.write(ctx, len(l) == 0)
	})
}

// shared reports whether the apply of another stack is likely to change the same bridges, or to depend on them.
func (v view) shared() bool {
	for _, s := range v.own {
		if s.Link != nil && s.Link.Port != 0 { // no other may get its port
			return true
		}
		for network := range s.Networks {
			if !strings.HasPrefix(network, v.Owner+"_") {
				return true
			}
		}
	}
	return len(v.others) > 0
}

// write begins with the other stacks, because only the tags of its own bridges tell the next apply who their peers were.
func (v view) write(ctx context.Context, leaves bool) error {
	for _, s := range slices.Concat(v.others, v.own) {
		if s.Type != "bridge" { // OVN has no aliases, so the instances get them in /etc/hosts
			continue
		}
		if err := app.CheckFormatTag("network "+s.Name, s.Config); err != nil {
			return err
		}
		if s.Config["security.acls"] != s.Name {
			if err := (Network{Project: v.Project, Owner: s.owner()}).provideACL(ctx, v.server, s.Name); err != nil {
				return err
			}
		}
		if err := (firewall{s, v.server, v.list}).update(ctx, s.openTo(s.peers(v.all))); err != nil {
			return err
		}
		if changes := v.changes(s); len(changes) > 0 {
			if err := v.server.PatchNetwork(ctx, s.Name, changes); err != nil {
				return fmt.Errorf("could not set up network %s: %w", s.Name, err)
			}
		}
	}
	if len(v.unused) == 0 && !leaves {
		return nil
	}
	return v.deleteUnused(ctx)
}

// deleteUnused also deletes the ACLs that an interrupted apply has left without a bridge.
func (v view) deleteUnused(ctx context.Context) error {
	for _, name := range v.unused {
		if err := v.server.DeleteNetwork(ctx, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete network %s: %w", name, err)
		}
	}
	acls, err := v.server.GetNetworkACLs(ctx)
	if err != nil {
		return fmt.Errorf("could not list the ACLs: %w", err)
	}
	for _, acl := range acls {
		if v.guardsNothing(acl) {
			err := v.deleteIncomplete(ctx, v.server, acl.Name)
			if err == nil || errors.Is(err, inventory.ErrExists) {
				err = v.server.DeleteNetworkACL(ctx, acl.Name)
			}
			if err != nil && !errors.Is(err, incus.ErrNotFound) {
				return fmt.Errorf("could not delete ACL %s: %w", acl.Name, err)
			}
		}
	}
	return nil
}
