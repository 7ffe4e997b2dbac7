// Package appnetwork reads, applies and destroys a homelabops_network, a network that connects Apps across the nodes of a cluster. It consists of an
// Incus bridge, a table of allocated IP addresses, and links: one small container on each node that tunnels traffic to the other nodes.
package appnetwork

import (
	"context"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/firewall"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// Network is the desired state of a homelabops_network.
type Network struct {
	Engine *rollout.Engine
	Want   network.ForApps // the settings; "ForApps" tells this kind of network from that of a stack
	// IsNew is set if the resource is not in the Terraform state yet. Apply then adopts an existing network of the same name. Such a network may be left
	// from a killed apply or a replacement, but it may also belong to another Terraform state, so Check warns about it.
	IsNew bool
}

// Observed is the observed state of a network.
type Observed struct {
	network.ForApps
	Drifted  bool // an apply would repair something
	Warnings app.Warnings
}

// serverState holds the objects of a network that were read from the server.
type serverState struct {
	bridge  *network.AppBridge // nil if the bridge doesn't exist
	nodes   fleet.Fleet
	project inventory.Project
}

func (n Network) owner() string { return app.NetworkOwner(n.Want.Name) }

func (n Network) read(ctx context.Context) (state serverState, err error) {
	state.bridge, err = n.Want.Read(ctx, n.Engine.Incus)
	if err != nil {
		return state, err
	}
	state.nodes, err = fleet.Read(ctx, n.Engine.Incus)
	if err != nil {
		return state, err
	}
	state.project, err = inventory.ReadProject(ctx, n.Engine.Incus, inventory.NoStates)
	return state, err
}

// linkSet returns the set of links that the network needs: one for each node in the bridge's tunnel. A standalone server needs no link.
func (n Network) linkSet(state serverState) links.Set {
	placements := slices.DeleteFunc(links.PlacementsOf(state.bridge.Addressed, state.nodes, state.project), func(p *links.Placement) bool {
		_, inTunnel := state.bridge.Addressed.Link.Nodes[p.Node.Name]
		return !inTunnel
	})
	// Every link gets the same settings: the addresses that Apps may have in the subnet.
	linkConfig := func(network.Addressed) link.Config { return link.Config{Addresses: state.bridge.Subnet.Pool()} }
	return links.NewSet(n.Engine, links.Owner{Tag: n.owner(), Text: "network " + n.Want.Name}, state.project, placements, linkConfig)
}

// shouldDeferLinkUpdate reports whether the links are left unchanged until an offline node returns, because each new link has a new key for the
// tunnel, which that node would not learn. The update is deferred only if every link on the online nodes runs with the right settings.
func shouldDeferLinkUpdate(set links.Set) bool {
	offlineLinks, onlineLinks := set.Offline, set.Online
	return len(offlineLinks) > 0 && !slices.ContainsFunc(onlineLinks, func(p *links.Placement) bool { return !p.RunsAsWanted() })
}

// users returns the names of the instances and profiles that use the bridge, except for the network's own links.
func (s serverState) users() (names []string) {
	linkPrefix := app.LinkName(s.bridge.Name, "") + "-" // the name of a link without the name of its node
	for _, text := range s.bridge.UsedBy {              // Incus lists the users as URLs
		at, err := url.Parse(text)
		if err != nil {
			continue
		}
		switch name := path.Base(at.Path); {
		case strings.Contains(at.Path, "/profiles/"):
			names = append(names, "profile "+name)
		case !strings.HasPrefix(name, linkPrefix):
			names = append(names, name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Read returns the observed state of the network, or nil if its bridge doesn't exist.
func (n Network) Read(ctx context.Context) (*Observed, error) {
	state, err := n.read(ctx)
	if err != nil || state.bridge == nil {
		return nil, err
	}
	found := &Observed{ForApps: state.bridge.ForApps}

	set := n.linkSet(state)
	linksAreOutdated := !set.IsUpToDate()
	found.Drifted = linksAreOutdated && !shouldDeferLinkUpdate(set)
	lostFirewallRules, warnings := firewall.On(n.Engine).LostRules(ctx, state.project, n.owner())
	found.Warnings = warnings
	if len(state.nodes.Offline()) > 0 { // only links can be repaired while a node is offline
		return found, nil
	}

	allocations, err := addresses.Read(ctx, n.Engine.Incus, n.Want.Name)
	if err != nil {
		return nil, err
	}
	changes, err := found.Changes(ctx, n.Engine.Incus, state.nodes, *state.bridge)
	found.Drifted = found.Drifted || len(lostFirewallRules) > 0 || len(changes) > 0 || !allocationsMatch(allocations, *state.bridge)
	return found, err
}

// allocationsMatch reports whether the IP allocation table exists, and has the subnet and the project of the bridge.
func allocationsMatch(allocations *addresses.Allocations, bridge network.AppBridge) bool {
	return allocations != nil && allocations.Subnet == bridge.Subnet && allocations.Project == bridge.Project
}

// Users returns the instances and the profiles that keep the network from being destroyed.
func (n Network) Users(ctx context.Context) ([]string, error) {
	state, err := n.read(ctx)
	if err != nil || state.bridge == nil {
		return nil, err
	}
	return state.users(), nil
}

// Check returns the error with which Apply would reject the change, or else the warnings for the plan. It changes nothing.
func (n Network) Check(ctx context.Context) (app.Warnings, error) {
	state, err := n.read(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.validate(ctx, state); err != nil || state.bridge == nil {
		return nil, err
	}

	var warnings app.Warnings
	if n.IsNew {
		warnings.Addf("Name in use", "it exists already. Unless this plan replaces it, the apply takes it over. If another state manages it, "+
			"both would change and destroy it: remove this resource, and write network = %q in the Apps.", n.Want.Name)
	}

	set := n.linkSet(state)
	changesEncryption := state.bridge.IsUnencrypted != n.Want.IsUnencrypted
	replacesLinks := changesEncryption || (set.HasOtherBuild() && !shouldDeferLinkUpdate(set)) // another build of the program that runs in a link
	if replacesLinks && len(set.Online) > 1 && len(state.users()) > 0 {
		warnings.Addf("Traffic between nodes pauses", "the apply replaces its links. For some seconds, no App reaches another node.")
	}
	return warnings, nil
}

// validate returns an error if the change is not possible in the current state of the server.
func (n Network) validate(ctx context.Context, state serverState) error {
	changesEncryption := state.bridge != nil && state.bridge.IsUnencrypted != n.Want.IsUnencrypted
	if n.IsNew && changesEncryption && len(state.users()) > 0 {
		return inventory.Refusal("it exists with encrypted = %t, and these use it: %s. Another state may manage it, so a creation doesn't change that. "+
			"If it is yours, keep or import the resource, and change encrypted in an update", !state.bridge.IsUnencrypted, inventory.Joined(state.users())).Err
	}

	createsBridge := state.bridge == nil || n.changesSubnet(state) // a new subnet needs a new bridge
	if err := state.checkAllNodesOnline(); err != nil && (createsBridge || changesEncryption) {
		return err
	}
	if !createsBridge {
		return nil
	}

	if state.bridge != nil && len(state.users()) > 0 {
		return inventory.Refusal("its subnet can't change while these use it: %s. Keep subnet = %q, or move them to a new network",
			inventory.Joined(state.users()), state.bridge.Subnet).Err
	}
	_, err := n.Want.ChooseSubnet(ctx, n.Engine.Incus) // only to check that a subnet is available
	return err
}

func (n Network) changesSubnet(state serverState) bool {
	return state.bridge != nil && n.Want.Subnet.IsValid() && n.Want.Subnet != state.bridge.Subnet
}

// checkAllNodesOnline returns an error if a node is not online. Incus can't change a bridge while a node is offline, and can't start a link on an
// evacuated node.
func (s serverState) checkAllNodesOnline() error {
	for _, node := range s.nodes.Nodes {
		if !node.Online() {
			return inventory.Refusal("this change needs all nodes, but %s is %s. Bring the node back, or remove it from the cluster",
				node.Name, node.Status).Err
		}
	}
	return nil
}
