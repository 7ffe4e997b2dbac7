package network

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file reads the state that an apply works with. stackBridges is the current state of a stack's bridges. stackView adds the desired state: which
// bridges to create, update or delete for a layout, and what the roster should contain afterwards.
//
// The layout lists the stack's services with their bridges, and the roster is the stored index of all bridges in the project. A hub holds the firewall rules
// and DNS names that connect a bridge to other stacks. A legacy bridge is from a release without hubs, and holds those itself.

// stackBridges holds the existing bridges of one stack, and the information on other bridges that is available without reading each of them.
type stackBridges struct {
	Network
	server          Incus
	networkNames    []string      // the names of all networks on the server
	storedRoster    roster        // the roster as read from the server
	existingBridges []bridgeState // the stack's own bridges as read from the server
}

func (n Network) readStackBridges(ctx context.Context, server Incus) (s stackBridges, err error) {
	s = stackBridges{Network: n, server: server}

	// Read the roster before the names. Otherwise, a bridge that was just created could be in the roster but not among the names, and look deleted.
	s.storedRoster, err = readRoster(ctx, server, n.Project)
	if err != nil {
		return s, err
	}
	s.networkNames, err = server.GetNetworkNames(ctx)
	if err != nil {
		return s, fmt.Errorf("could not list the networks: %w", err)
	}

	candidates, err := s.readWhere(ctx, s.mayBeOwn)
	s.existingBridges = slices.DeleteFunc(candidates, func(current bridgeState) bool { return !n.owns(current.Config) })
	return s, err
}

// mayBeOwn reports whether a network could belong to the stack, judging by its name and the roster.
func (s stackBridges) mayBeOwn(name string) bool {
	stack := s.storedRoster[name].Stack
	return s.hasOwnNamePattern(name) && (stack == "" || stack == s.Owner)
}

// readWhere reads the networks whose names match. It skips networks that were deleted after the names were listed.
func (s stackBridges) readWhere(ctx context.Context, matches func(name string) bool) (all []bridgeState, err error) {
	for _, name := range s.networkNames {
		if !matches(name) {
			continue
		}
		current, err := s.server.GetNetwork(ctx, name)
		if errors.Is(err, incus.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("could not read network %s: %w", name, err)
		}
		all = append(all, parseBridge(*current))
	}
	return all, nil
}

// unusedHubs returns the names of the project's existing hubs that no bridge in r uses.
func (s stackBridges) unusedHubs(r roster) []string {
	used := r.hubs(s.Project)
	return slices.DeleteFunc(slices.Clone(s.networkNames), func(name string) bool {
		_, isUsed := used[name]
		return isUsed || !strings.HasPrefix(name, hubPrefix(s.Project))
	})
}

// viewPurpose is the reason for reading a stackView. It determines how much is read, and whether legacy bridges switch to hubs.
type viewPurpose int

const (
	toCompare   viewPurpose = iota // only compare; a legacy bridge counts as up to date
	toChangeOwn                    // change the stack's own bridges; anything but their ACL rules needs the Lock
	toChangeAll                    // also change hubs, the roster and the bridges of other stacks, under the Lock
)

// viewOptions holds the options of readView.
type viewOptions struct {
	purpose       viewPurpose
	removeSurplus bool // bridges that are not in the layout may be deleted
}

// stackView is the current state of a stack's bridges together with their desired state for a layout.
type stackView struct {
	stackBridges
	layout          Layout
	instances       inventory.Project // all instances; those on the stack's bridges include their runtime state
	nodes           fleet.Fleet       // read only if there are fixed addresses or legacy bridges
	desiredBridges  []bridgeState     // the existing bridges that stay, with their desired members
	bridgesToCreate []Bridge          // the layout's bridges that are missing, or whose creation was interrupted
	bridgesToDelete []string          // names of the bridges to delete
	validRoster     roster            // the entries of the stored roster that are still valid
	desiredRoster   roster            // what the roster should contain after the apply
}

// readView reads the stack's bridges and instances, and computes the desired state for a layout.
func (n Network) readView(ctx context.Context, server Incus, l Layout, options viewOptions) (v stackView, err error) {
	v = stackView{layout: l, bridgesToCreate: l.Bridges()} // classifyBridge removes the bridges that already exist
	v.stackBridges, err = n.readStackBridges(ctx, server)
	if err != nil {
		return v, err
	}
	if err := v.readInstances(ctx); err != nil {
		return v, err
	}

	hasLegacyBridge := slices.ContainsFunc(v.existingBridges, bridgeState.isLegacy)
	if hasLegacyBridge || slices.ContainsFunc(l, func(m Member) bool { return m.HasFixedAddress }) {
		v.nodes, err = fleet.Read(ctx, server)
		if err != nil {
			return v, err
		}
	}

	switchToHubs := options.purpose != toCompare && len(v.nodes.Offline()) == 0 // Incus can't change a bridge while a node is offline
	for _, current := range v.existingBridges {
		if err := v.classifyBridge(ctx, current, options.removeSurplus, switchToHubs); err != nil {
			return v, err
		}
	}
	readUnlisted := options.purpose == toChangeAll || slices.ContainsFunc(v.desiredBridges, bridgeState.isLegacy) // the roster may lack a legacy bridge's peers
	return v, v.computeRosters(ctx, readUnlisted)
}

func (v *stackView) readInstances(ctx context.Context) (err error) {
	v.instances, err = inventory.ReadProject(ctx, v.server, inventory.NoStates)
	if err != nil {
		return err
	}

	v.instances, err = v.instances.WithStates(ctx, v.server, func(raw incus.Instance) bool {
		return slices.ContainsFunc(v.existingBridges, func(s bridgeState) bool { return s.isAttached(raw) })
	})
	return err
}

// classifyBridge compares an existing bridge with the layout, and updates the view's lists of bridges to keep, create and delete. If
// switchToHubs is set, a legacy bridge starts to use hubs.
func (v *stackView) classifyBridge(ctx context.Context, current bridgeState, removeSurplus, switchToHubs bool) (err error) {
	if err := app.CheckFormatTag("network "+current.Name, current.Config); err != nil {
		return err
	}

	at := slices.IndexFunc(v.bridgesToCreate, func(b Bridge) bool { return v.ForBridge(b).Name() == current.Name })
	if at < 0 { // the bridge is not in the layout
		switch v.surplusActionFor(v.instances.Where(current.isAttached), v.layout, removeSurplus) {
		case deleteBridge:
			v.bridgesToDelete = append(v.bridgesToDelete, current.Name)
		case keepForOthers: // other instances still use the bridge, so it stays, but without members
			v.desiredBridges = append(v.desiredBridges, bridgeState{Network: current.Network})
		case keepUnchanged:
		}
		return nil
	}

	if current.Config["network"] != v.Uplink {
		return fmt.Errorf("%w: network %s has the uplink %q. To change uplink, destroy the stack first",
			inventory.ErrRefused, current.Name, current.Config["network"])
	}
	if isIncomplete(current.Network) { // it stays in bridgesToCreate, and is created again
		return nil
	}

	// The bridge exists, so it moves from bridgesToCreate to desiredBridges.
	s := bridgeState{current.Network, v.layout.summarize(v.bridgesToCreate[at])}
	s.UsesHubs = switchToHubs || !current.isLegacy()
	s.Addressing, err = v.allocate(ctx, current, v.layout.membersOn(v.bridgesToCreate[at])) // the members' fixed addresses
	v.desiredBridges = append(v.desiredBridges, s)
	v.bridgesToCreate = slices.Delete(v.bridgesToCreate, at, at+1)
	return err
}

// computeRosters sets v.validRoster and v.desiredRoster. If readUnlisted is set, it also reads the bridges of other stacks that the stored roster lacks.
func (v *stackView) computeRosters(ctx context.Context, readUnlisted bool) error {
	v.validRoster = roster{}
	for _, name := range v.networkNames {
		if e, found := v.storedRoster[name]; found {
			v.validRoster[name] = e
		}
	}
	v.desiredRoster = v.withDesiredBridges(v.validRoster)
	if !readUnlisted {
		return nil
	}

	isOutdated, err := v.rosterIsOutdated(ctx)
	if err != nil {
		return err
	}
	if isOutdated {
		v.validRoster = roster{} // trust no entry, and read all bridges again
	}

	// Read the networks that are named like a stack's bridge, with a hash at the end, and that are neither in the roster nor this stack's own.
	found, err := v.readWhere(ctx, func(name string) bool {
		_, isKnown := v.validRoster[name]
		isOwn := slices.ContainsFunc(v.existingBridges, func(s bridgeState) bool { return s.Name == name })
		hubNamePrefix := Prefix + "-" // the names of hubs end in a hash too
		return !isKnown && !isOwn && hashSuffix.MatchString(name) && !strings.HasPrefix(name, hubNamePrefix)
	})

	known := maps.Clone(v.validRoster)
	for _, s := range found {
		if !isIncomplete(s.Network) {
			known[s.Name] = newRosterEntry(v.Project, s)
		}
	}
	v.desiredRoster = v.withDesiredBridges(known)
	return err
}

// withDesiredBridges returns a copy of a roster in which the stack's own bridges have their desired state, and all bridges are assigned to their hubs.
func (v stackView) withDesiredBridges(others roster) roster {
	next := maps.Clone(others)
	for _, s := range slices.Concat(v.existingBridges, v.desiredBridges) {
		next[s.Name] = newRosterEntry(v.Project, s)
		if slices.Contains(v.bridgesToDelete, s.Name) || len(s.Networks) == 0 {
			delete(next, s.Name)
		}
	}
	next.assignHubs(v.validRoster)
	return next
}

// rosterIsOutdated reports whether a release without hubs has rewritten bridges that are in the roster. Such a release doesn't update the roster. It shows
// as a legacy bridge that has an entry in the roster. That release rewrites all bridges of a shared Compose network, so it is enough to check the stack's
// own bridges, and one bridge of another stack (a peer) on each network.
func (v stackView) rosterIsOutdated(ctx context.Context) (bool, error) {
	samples := map[string]string{} // one peer for each Compose network
	for _, s := range slices.Concat(v.existingBridges, v.desiredBridges) {
		for _, peer := range s.peers(v.validRoster.where(func(e rosterEntry) bool { return e.Stack != v.Owner }).bridges()) {
			for network := range s.Networks {
				if _, isOn := peer.Networks[network]; isOn {
					samples[network] = peer.Name
				}
			}
		}
	}

	names := slices.Collect(maps.Values(samples))
	found, err := v.readWhere(ctx, func(name string) bool { return slices.Contains(names, name) })
	return slices.ContainsFunc(slices.Concat(found, v.existingBridges), func(s bridgeState) bool {
		return v.validRoster[s.Name].Stack != "" && s.isLegacy()
	}), err
}
