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

// This file reconciles a stack's bridges with its layout. Connect is the entry point: it reads a stackView, which holds the current and the desired
// state, and writes the differences to the bridges, their ACLs, the hubs and the roster.

// Lock calls write while holding the lock that keeps other applies from changing the project's bridges.
type Lock func(ctx context.Context, write func(context.Context) error) error

// hubBridges holds the Incus networks of hubs, keyed by name.
type hubBridges map[string]incus.Network

// neighboursOf returns the hub of a bridge and the peers that the bridge lists itself. These are the peers in its own stack, or all peers for a
// legacy bridge.
func (v stackView) neighboursOf(s bridgeState, hubs hubBridges) neighbours {
	if s.isLegacy() {
		return neighbours{peers: s.peers(v.desiredRoster.bridges())}
	}
	ofItsStack := v.desiredRoster.where(func(e rosterEntry) bool { return e.Stack == s.owner() })
	return neighbours{peers: s.peers(ofItsStack.bridges()), hub: hubs[v.desiredRoster[s.Name].hub(v.Project).name()]}
}

// configChanges returns the config keys of a bridge that differ from the desired state, with their new values.
func (v stackView) configChanges(s bridgeState, hubs hubBridges) map[string]string {
	if s.Type != "bridge" { // OVN has no DNS aliases, so the instances get them in /etc/hosts
		return nil
	}
	config := s.desiredConfig(v.neighboursOf(s, hubs))
	maps.DeleteFunc(config, func(key, value string) bool { return s.Config[key] == value })
	return config
}

// isUpToDate reports whether the stack's bridges, their roster entries and their hubs match the desired state. It doesn't check the rules in the
// bridges' own ACLs.
func (v stackView) isUpToDate(ctx context.Context) (bool, error) {
	isOwn := func(e rosterEntry) bool { return e.Stack == v.Owner }
	own, stored := v.desiredRoster.where(isOwn), v.storedRoster.where(isOwn)
	for name, e := range own {
		if e.isLegacy { // an earlier release may change such a bridge without updating the roster
			delete(own, name)
			delete(stored, name)
		}
	}
	if len(v.bridgesToCreate) > 0 || own.encode() != stored.encode() {
		return false, nil
	}

	hubs := hubBridges{}
	for name, h := range own.hubs(v.Project) {
		current, err := h.read(ctx, v.server)
		if all := v.desiredRoster.bridges(); err != nil || !current.hasCurrentDNS(all) || !current.hasCurrentRules(all) {
			return false, err
		}
		hubs[name] = *current.bridge
	}
	return !slices.ContainsFunc(v.desiredBridges, func(s bridgeState) bool { return len(v.configChanges(s, hubs)) > 0 }), nil
}

// Matches reports whether all bridges of a layout exist, with up-to-date DNS names and firewall rules.
func (n Network) Matches(ctx context.Context, server Incus, l Layout) (bool, error) {
	v, err := n.readView(ctx, server, l, viewOptions{purpose: toCompare})
	if err != nil || len(l) == 0 {
		return false, err
	}
	if upToDate, err := v.isUpToDate(ctx); !upToDate || n.Uplink != "" { // a network with an uplink is an OVN overlay, which has no ACL
		return upToDate, err
	}

	for _, s := range v.desiredBridges {
		const addAntiSpoofing = false // an ACL from an earlier release counts as up to date without that rule
		changedACL, _, err := firewall{s, server, v.instances}.updatedACL(ctx, v.aclEdit(s, addAntiSpoofing))
		if err != nil || changedACL != nil {
			return false, err
		}
	}
	return true, nil
}

// Peers returns the other stacks that share a Compose network with this stack, either now or once the layout is applied.
func (n Network) Peers(ctx context.Context, server Incus, l Layout) (stacks []string, err error) {
	// Nothing is changed here. The purpose toChangeAll only makes readView look for the bridges that the roster lacks.
	v, err := n.readView(ctx, server, l, viewOptions{purpose: toChangeAll})
	others := v.desiredRoster.where(func(e rosterEntry) bool { return e.Stack != n.Owner }).bridges()
	for _, s := range slices.Concat(v.existingBridges, v.desiredBridges) {
		for _, peer := range s.peers(others) {
			stacks = append(stacks, peer.owner())
		}
	}
	return stacks, err
}

// Exists reports whether a destroy still has something to delete: a bridge or roster entry of the stack, or an unused hub.
func (n Network) Exists(ctx context.Context, server Incus) (bool, error) {
	s, err := n.readStackBridges(ctx, server)
	entries := s.storedRoster.where(func(e rosterEntry) bool { return e.Stack == n.Owner })
	return len(s.existingBridges)+len(entries)+len(s.unusedHubs(s.storedRoster)) > 0, err
}

// Connect creates the missing bridges of a layout, and updates their DNS names, firewalls and hubs. If removeSurplus is set, it also deletes the
// stack's bridges that are not in the layout.
func (n Network) Connect(ctx context.Context, server Incus, lock Lock, l Layout, removeSurplus bool) error {
	v, err := n.readView(ctx, server, l, viewOptions{purpose: toChangeOwn, removeSurplus: removeSurplus})
	if err != nil {
		return err
	}

	// withLock reads the state again under the lock, because another apply may have changed it in the meantime.
	withLock := func(p viewPurpose, write func(stackView, context.Context) error) error {
		return lock(ctx, func(ctx context.Context) error {
			v, err := n.readView(ctx, server, l, viewOptions{purpose: p, removeSurplus: removeSurplus})
			if err != nil {
				return err
			}
			return write(v, ctx)
		})
	}

	// The lock is released after this step. Other stacks that wait for it can then create their bridges too, and a single write adds all of them to
	// the hub.
	if len(v.bridgesToCreate) > 0 {
		if err := withLock(toChangeOwn, stackView.createMissing); err != nil {
			return err
		}
	}

	upToDate, err := v.isUpToDate(ctx)
	if err != nil {
		return err
	}
	noHubsToDelete := len(v.unusedHubs(v.storedRoster)) == 0 || len(v.nodes.Offline()) > 0 // unused hubs wait until all nodes are online
	if upToDate && noHubsToDelete {
		return v.writeOwnRules(ctx)
	}
	return withLock(toChangeAll, stackView.writeAll)
}

// writeOwnRules updates the ACLs of the stack's bridges and deletes its unused bridges. It doesn't need the Lock.
func (v stackView) writeOwnRules(ctx context.Context) error {
	for _, s := range v.desiredBridges {
		if err := v.writeRules(ctx, s); err != nil {
			return err
		}
	}
	return v.deleteUnused(ctx)
}

// writeAll updates the hubs, the bridges and the roster, and then deletes unused bridges and hubs. The caller must hold the Lock.
//
// The order matters. The roster is written after the bridges of other stacks, so that if this apply is killed, the next one still sees that they need
// an update. A bridge is deleted only after the hubs have stopped admitting its subnet.
func (v stackView) writeAll(ctx context.Context) error {
	others, err := v.readBridgesChangingHub(ctx)
	if err != nil {
		return err
	}
	hubs, err := v.writeHubs(ctx, others)
	if err != nil {
		return err
	}

	for _, s := range slices.Concat(others, v.desiredBridges) {
		if err := v.writeBridge(ctx, s, hubs); err != nil {
			return err
		}
	}
	if err := v.desiredRoster.write(ctx, v.server, v.Project, v.storedRoster); err != nil {
		return err
	}

	if err := v.deleteUnused(ctx); err != nil {
		return err
	}
	for _, name := range v.unusedHubs(v.desiredRoster) {
		if err := v.deleteHub(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// readBridgesChangingHub reads the bridges outside the layout that must switch to a different hub. Typically, such a bridge was alone on a Compose
// network that this stack now joins. It also loads the runtime state of their instances into v, because their firewall rules need the addresses.
func (v *stackView) readBridgesChangingHub(ctx context.Context) ([]bridgeState, error) {
	all, err := v.readWhere(ctx, func(name string) bool {
		isOwn := slices.ContainsFunc(v.desiredBridges, func(s bridgeState) bool { return s.Name == name })
		hubNetworks := v.desiredRoster[name].HubNetworks // the Compose networks that determine the bridge's hub
		return !isOwn && len(hubNetworks) > 0 && !slices.Equal(hubNetworks, v.validRoster[name].HubNetworks)
	})
	if err != nil {
		return nil, err
	}

	for n := range all {
		all[n].UsesHubs = true
	}
	v.instances, err = v.instances.WithStates(ctx, v.server, func(raw incus.Instance) bool {
		return slices.ContainsFunc(all, func(s bridgeState) bool { return s.isAttached(raw) })
	})
	return all, err
}

// writeHubs updates the hubs that are used by the stack's bridges or by the bridges in others, and the hubs that the new roster affects. It returns
// these hubs.
func (v stackView) writeHubs(ctx context.Context, others []bridgeState) (hubBridges, error) {
	isNeeded := map[string]bool{}
	for _, s := range slices.Concat(others, v.desiredBridges) {
		isNeeded[v.desiredRoster[s.Name].hub(v.Project).name()] = true
	}
	var (
		all          = v.desiredRoster.hubs(v.Project)
		before, next = v.storedRoster.bridges(), v.desiredRoster.bridges()
		written      = hubBridges{}
	)

	for _, name := range slices.Sorted(maps.Keys(all)) {
		h := all[name]
		isSame := h.dnsmasqConfig(before) == h.dnsmasqConfig(next) && slices.Equal(h.acl(before).Ingress, h.acl(next).Ingress)
		if isSame && !isNeeded[name] {
			continue
		}

		current, err := h.read(ctx, v.server)
		if err != nil {
			return nil, err
		}
		written[name], err = v.writeHub(ctx, current)
		if err != nil {
			return nil, err
		}
	}
	return written, nil
}

// writeBridge updates the config of a bridge and then its ACL. In this order, a bridge that switches to a hub admits its peers without a gap.
func (v stackView) writeBridge(ctx context.Context, s bridgeState, hubs hubBridges) error {
	if err := app.CheckFormatTag("network "+s.Name, s.Config); err != nil {
		return err
	}

	changes := v.configChanges(s, hubs)
	if _, found := changes["security.acls"]; found {
		if err := v.ensureACL(ctx, s); err != nil {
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

// writeRules updates the rules in a bridge's own ACL. An OVN overlay has none.
func (v stackView) writeRules(ctx context.Context, s bridgeState) error {
	if s.Type != "bridge" {
		return nil
	}

	nodes, err := fleet.Read(ctx, v.server)
	if err != nil {
		return err
	}
	addAntiSpoofing := s.owner() == v.Owner && len(nodes.Offline()) == 0 // Incus can't change an ACL while a node is offline
	return firewall{s, v.server, v.instances}.update(ctx, v.aclEdit(s, addAntiSpoofing))
}

// aclEdit returns a function that updates the peer rules and the anti-spoofing rule in a bridge's own ACL. An ACL from an earlier release has no
// anti-spoofing rule (which blocks packets with a forged source address), and gets one only if addAntiSpoofing is set.
func (v stackView) aclEdit(s bridgeState, addAntiSpoofing bool) func(*incus.NetworkACL) {
	return func(acl *incus.NetworkACL) {
		s.allowPeers(v.neighboursOf(s, nil).peers)(acl) // nil, because only the peers are needed, and not the hub
		if addAntiSpoofing || slices.ContainsFunc(acl.Egress, isAntiSpoofingRule) {
			s.setAntiSpoofingRule(acl)
		}
	}
}

// deleteUnused deletes the stack's unused bridges and their ACLs, including ACLs that an interrupted apply left without a bridge.
func (v stackView) deleteUnused(ctx context.Context) error {
	if isDestroy := len(v.layout) == 0; len(v.bridgesToDelete) == 0 && !isDestroy {
		return nil
	}
	for _, name := range v.bridgesToDelete {
		if err := v.server.DeleteNetwork(ctx, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete network %s: %w", name, err)
		}
	}

	names, err := v.server.GetNetworkACLNames(ctx)
	if err != nil {
		return fmt.Errorf("could not list the ACLs: %w", err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !v.mayBeOwn(name) }) {
		if err := v.deleteACLIfOrphaned(ctx, name); err != nil && !errors.Is(err, incus.ErrNotFound) {
			return fmt.Errorf("could not delete ACL %s: %w", name, err)
		}
	}
	return nil
}

// deleteACLIfOrphaned deletes an ACL of the stack whose bridge is gone, together with any half-created bridge of the same name.
func (v stackView) deleteACLIfOrphaned(ctx context.Context, name string) error {
	acl, _, err := v.server.GetNetworkACL(ctx, name)
	if err != nil || !v.isOrphanedACL(*acl) {
		return err
	}
	// ErrExists means that the network of this name is not the stack's. It then stays, and only the ACL is deleted.
	if err := v.deleteIncomplete(ctx, v.server, name); err != nil && !errors.Is(err, inventory.ErrExists) {
		return err
	}
	return v.server.DeleteNetworkACL(ctx, name)
}
