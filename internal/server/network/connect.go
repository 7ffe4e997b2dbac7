package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Lock calls write while no other apply changes the bridges of the project.
type Lock func(ctx context.Context, write func(context.Context) error) error

// hubBridges has the bridges of hubs, by name.
type hubBridges map[string]incus.Network

// neighboursOf returns the peers that a bridge lists, and its hub.
func (v view) neighboursOf(s segment, hubs hubBridges) neighbours {
	if s.listsOtherStacks() {
		return neighbours{peers: s.peers(v.next.segments())}
	}
	ofItsStack := v.next.where(func(e entry) bool { return e.Stack == s.owner() })
	return neighbours{peers: s.peers(ofItsStack.segments()), hub: hubs[v.next[s.Name].hub(v.Project).name()]}
}

// changes returns the keys of a bridge that are not as they should be.
func (v view) changes(s segment, hubs hubBridges) map[string]string {
	if s.Type != "bridge" { // OVN has no aliases, so the instances get them in /etc/hosts
		return nil
	}
	config := s.config(v.neighboursOf(s, hubs))
	maps.DeleteFunc(config, func(key, value string) bool { return s.Config[key] == value })
	return config
}

// isConnected reports whether the stack's bridges, their entries and their hubs are as they should be. The rules of its own ACLs don't count.
func (v view) isConnected(ctx context.Context) (bool, error) {
	isOwn := func(e entry) bool { return e.Stack == v.Owner }
	own, stored := v.next.where(isOwn), v.stored.where(isOwn)
	for name, e := range own {
		if e.listsOtherStacks {
			delete(own, name)
			delete(stored, name)
		}
	}
	if len(v.missing) > 0 || own.text() != stored.text() {
		return false, nil
	}

	hubs := hubBridges{}
	for name, h := range own.hubs(v.Project) {
		have, err := h.read(ctx, v.server)
		if all := v.next.segments(); err != nil || !have.hasNames(all) || !have.hasRules(all) {
			return false, err
		}
		hubs[name] = *have.bridge
	}
	return !slices.ContainsFunc(v.own, func(s segment) bool { return len(v.changes(s, hubs)) > 0 }), nil
}

// Matches reports whether the bridges of a layout exist, with their names and firewalls.
func (n Network) Matches(ctx context.Context, server Incus, l Layout) (bool, error) {
	v, err := n.read(ctx, server, l, reading{purpose: toCompare})
	if err != nil || len(l) == 0 {
		return false, err
	}
	if connected, err := v.isConnected(ctx); !connected || n.Uplink != "" {
		return connected, err
	}

	for _, s := range v.own {
		acl, _, err := firewall{s, server, v.list}.next(ctx, v.editOf(s, false))
		if err != nil || acl != nil {
			return false, err
		}
	}
	return true, nil
}

// Peers returns the other stacks that share a network with a layout, or with the present bridges.
func (n Network) Peers(ctx context.Context, server Incus, l Layout) (stacks []string, err error) {
	v, err := n.read(ctx, server, l, reading{purpose: toChangeAll})
	others := v.next.where(func(e entry) bool { return e.Stack != n.Owner }).segments()
	for _, s := range slices.Concat(v.present, v.own) {
		for _, peer := range s.peers(others) {
			stacks = append(stacks, peer.owner())
		}
	}
	return stacks, err
}

// Exists reports whether a destroy has anything left to do in the networks.
func (n Network) Exists(ctx context.Context, server Incus) (bool, error) {
	s, err := n.survey(ctx, server)
	entries := s.stored.where(func(e entry) bool { return e.Stack == n.Owner })
	return len(s.present)+len(entries)+len(s.unusedHubs(s.stored)) > 0, err
}

// Connect creates the missing bridges of a layout, and updates their names, their firewalls and their hubs. If the layout is final, it deletes
// the stack's other bridges.
func (n Network) Connect(ctx context.Context, server Incus, lock Lock, l Layout, final bool) error {
	v, err := n.read(ctx, server, l, reading{purpose: toChangeOwn, final: final})
	if err != nil {
		return err
	}
	locked := func(p viewPurpose, write func(view, context.Context) error) error {
		return lock(ctx, func(ctx context.Context) error {
			v, err := n.read(ctx, server, l, reading{purpose: p, final: final})
			if err != nil {
				return err
			}
			return write(v, ctx)
		})
	}

	// It gives up the lock after this, so that the stacks that wait for it join their hub with one write.
	if len(v.missing) > 0 {
		if err := locked(toChangeOwn, view.createMissing); err != nil {
			return err
		}
	}

	connected, err := v.isConnected(ctx)
	if err != nil {
		return err
	}
	isTidy := len(v.unusedHubs(v.stored)) == 0 || len(v.nodes.Offline()) > 0
	if connected && isTidy {
		return v.writeOwnRules(ctx)
	}
	return locked(toChangeAll, view.writeAll)
}

func (v view) writeOwnRules(ctx context.Context) error {
	for _, s := range v.own {
		if err := v.writeRules(ctx, s); err != nil {
			return err
		}
	}
	return v.deleteUnused(ctx)
}

// writeAll writes the roster after the bridges of other stacks, so that the apply after a kill finds them again. It deletes a bridge only when no
// hub admits its subnet any more.
func (v view) writeAll(ctx context.Context) error {
	others, err := v.readRerouted(ctx)
	if err != nil {
		return err
	}
	hubs, err := v.writeHubs(ctx, others)
	if err != nil {
		return err
	}

	for _, s := range slices.Concat(others, v.own) {
		if err := v.writeBridge(ctx, s, hubs); err != nil {
			return err
		}
	}
	if err := v.next.write(ctx, v.server, v.Project, v.stored); err != nil {
		return err
	}

	if err := v.deleteUnused(ctx); err != nil {
		return err
	}
	for _, name := range v.unusedHubs(v.next) {
		if err := v.deleteHub(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// readRerouted reads the bridges that get another hub, and that the layout lacks. Most are the first on a network that gets its second stack.
func (v *view) readRerouted(ctx context.Context) ([]segment, error) {
	all, err := v.readWhere(ctx, func(name string) bool {
		isOwn := slices.ContainsFunc(v.own, func(s segment) bool { return s.Name == name })
		return !isOwn && len(v.next[name].Shared) > 0 && !slices.Equal(v.next[name].Shared, v.before[name].Shared)
	})
	if err != nil {
		return nil, err
	}

	for n := range all {
		all[n].UsesHubs = true
	}
	v.list, err = v.list.WithStates(ctx, v.server, func(raw incus.Instance) bool {
		return slices.ContainsFunc(all, func(s segment) bool { return s.attached(raw) })
	})
	return all, err
}

// writeHubs updates the hubs that the stack's bridges or some others use, and those for which the roster changes.
func (v view) writeHubs(ctx context.Context, others []segment) (hubBridges, error) {
	isNeeded := map[string]bool{}
	for _, s := range slices.Concat(others, v.own) {
		isNeeded[v.next[s.Name].hub(v.Project).name()] = true
	}
	var (
		all          = v.next.hubs(v.Project)
		before, next = v.stored.segments(), v.next.segments()
		written      = hubBridges{}
	)

	for _, name := range slices.Sorted(maps.Keys(all)) {
		h := all[name]
		isSame := h.dnsmasq(before) == h.dnsmasq(next) && slices.Equal(h.acl(before).Ingress, h.acl(next).Ingress)
		if isSame && !isNeeded[name] {
			continue
		}

		have, err := h.read(ctx, v.server)
		if err != nil {
			return nil, err
		}
		written[name], err = v.writeHub(ctx, have)
		if err != nil {
			return nil, err
		}
	}
	return written, nil
}

// writeBridge changes the bridge before its rules, so that it admits its peers all the time while it changes over to a hub.
func (v view) writeBridge(ctx context.Context, s segment, hubs hubBridges) error {
	if err := app.CheckFormatTag("network "+s.Name, s.Config); err != nil {
		return err
	}

	changes := v.changes(s, hubs)
	if _, found := changes["security.acls"]; found {
		if err := v.provideACL(ctx, s); err != nil {
			return err
		}
	}
	if len(changes) > 0 {
		if err := v.server.PatchNetwork(ctx, s.Name, changes); err != nil {
			return fmt.Errorf("could not set up network %s: %w", s.Name, err)
		}
	}
	return v.writeRules(ctx, s)
}

func (v view) writeRules(ctx context.Context, s segment) error {
	if s.Type != "bridge" {
		return nil
	}

	nodes, err := fleet.Read(ctx, v.server)
	if err != nil {
		return err
	}
	upgrades := s.owner() == v.Owner && len(nodes.Offline()) == 0 // Incus changes no ACL while a node is offline
	return firewall{s, v.server, v.list}.update(ctx, v.editOf(s, upgrades))
}

// editOf returns the edit of a bridge's own ACL. One of an earlier release doesn't check senders, and is right as it is unless upgrades is set.
func (v view) editOf(s segment, upgrades bool) func(*incus.NetworkACL) {
	return func(acl *incus.NetworkACL) {
		s.openTo(v.neighboursOf(s, nil).peers)(acl)
		if upgrades || slices.ContainsFunc(acl.Egress, isSendersRule) {
			s.checkSenders(acl)
		}
	}
}

// deleteUnused also deletes the ACLs that an interrupted apply has left without a bridge.
func (v view) deleteUnused(ctx context.Context) error {
	if len(v.unused) == 0 && len(v.layout) > 0 {
		return nil
	}
	for _, name := range v.unused {
		if err := v.server.DeleteNetwork(ctx, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete network %s: %w", name, err)
		}
	}

	names, err := v.server.GetNetworkACLNames(ctx)
	if err != nil {
		return fmt.Errorf("could not list the ACLs: %w", err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !v.mayBeOwn(name) }) {
		if err := v.deleteACL(ctx, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete ACL %s: %w", name, err)
		}
	}
	return nil
}

func (v view) deleteACL(ctx context.Context, name string) error {
	acl, _, err := v.server.GetNetworkACL(ctx, name)
	if err != nil || !v.guardsNothing(*acl) {
		return err
	}
	if err := v.deleteIncomplete(ctx, v.server, name); err != nil && !errors.Is(err, inventory.ErrExists) {
		return err
	}
	return v.server.DeleteNetworkACL(ctx, name)
}
