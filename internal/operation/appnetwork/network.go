// Package appnetwork reads, applies and destroys a homelabops_network: its bridge, the ledger of its addresses, and its links.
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
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/links"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/addresses"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
)

// Network is a homelabops_network as its user wants it.
type Network struct {
	Engine *rollout.Engine
	Want   network.ForApps
	// IsNew is set if the resource is not in the state. It then takes over a network of its name, which a killed apply or a replacement has
	// left, but which may also belong to another state.
	IsNew bool
}

// Found is a network as the server has it.
type Found struct {
	network.ForApps
	Drifted  bool // an apply would repair it
	Warnings app.Warnings
}

// serverState holds the objects of a network that were read from the server.
type serverState struct {
	bridge  *network.AppBridge // nil if it is missing
	nodes   fleet.Fleet
	project inventory.Project
}

func (n Network) owner() string { return app.NetworkOwner(n.Want.Name) }

func (n Network) read(ctx context.Context) (f serverState, err error) {
	f.bridge, err = n.Want.Read(ctx, n.Engine.Incus)
	if err != nil {
		return f, err
	}
	f.nodes, err = fleet.Read(ctx, n.Engine.Incus)
	if err != nil {
		return f, err
	}
	f.project, err = inventory.ReadProject(ctx, n.Engine.Incus, inventory.NoStates)
	return f, err
}

// links returns a link for each node that the bridge knows. A standalone server needs none.
func (n Network) links(f serverState) links.Set {
	sites := slices.DeleteFunc(links.PlacementsOf(f.bridge.Addressed, f.nodes, f.project), func(s *links.Placement) bool {
		_, inTunnel := f.bridge.Addressed.Link.Nodes[s.Node.Name]
		return !inTunnel
	})
	content := func(network.Addressed) link.Config { return link.Config{Addresses: f.bridge.Subnet.Pool()} }
	return links.NewSet(n.Engine, links.Owner{Tag: n.owner(), Text: "network " + n.Want.Name}, f.project, sites, content)
}

// mayWait reports whether the links stay as they are until a node returns. That node would not know the key of a new link.
func mayWait(set links.Set) bool {
	return len(set.Away) > 0 && !slices.ContainsFunc(set.Sites, func(s *links.Placement) bool { return !s.Fits() })
}

// users returns the instances and the profiles on the bridge, other than its links.
func (f serverState) users() (names []string) {
	for _, text := range f.bridge.UsedBy {
		at, err := url.Parse(text)
		if err != nil {
			continue
		}
		switch name := path.Base(at.Path); {
		case strings.Contains(at.Path, "/profiles/"):
			names = append(names, "profile "+name)
		case !strings.HasPrefix(name, app.LinkName(f.bridge.Name, "")+"-"):
			names = append(names, name)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// Read returns nil if the network is gone.
func (n Network) Read(ctx context.Context) (*Found, error) {
	f, err := n.read(ctx)
	if err != nil || f.bridge == nil {
		return nil, err
	}
	found := &Found{ForApps: f.bridge.ForApps}

	set := n.links(f)
	found.Drifted = !set.Match() && !mayWait(set)
	lost, warnings := n.Engine.LostRules(ctx, f.project, n.owner())
	found.Warnings = warnings
	if len(f.nodes.Offline()) > 0 { // nothing else can be repaired
		return found, nil
	}

	ledger, err := addresses.Read(ctx, n.Engine.Incus, n.Want.Name)
	if err != nil {
		return nil, err
	}
	changes, err := found.Changes(ctx, n.Engine.Incus, f.nodes, *f.bridge)
	found.Drifted = found.Drifted || len(lost) > 0 || len(changes) > 0 || !fits(ledger, *f.bridge)
	return found, err
}

func fits(ledger *addresses.Allocations, bridge network.AppBridge) bool {
	return ledger != nil && ledger.Subnet == bridge.Subnet && ledger.Project == bridge.Project
}

// Users returns the instances and the profiles that keep the network from being destroyed.
func (n Network) Users(ctx context.Context) ([]string, error) {
	f, err := n.read(ctx)
	if err != nil || f.bridge == nil {
		return nil, err
	}
	return f.users(), nil
}

// Check returns the error with which Apply would refuse to begin, or else its warnings. It changes nothing.
func (n Network) Check(ctx context.Context) (app.Warnings, error) {
	f, err := n.read(ctx)
	if err != nil {
		return nil, err
	}
	if err := n.check(ctx, f); err != nil || f.bridge == nil {
		return nil, err
	}

	var warnings app.Warnings
	if n.IsNew {
		warnings.Addf("Name in use", "it exists already. Unless this plan replaces it, the apply takes it over. If another state manages it, "+
			"both would change and destroy it: remove this resource, and write network = %q in the Apps.", n.Want.Name)
	}

	set := n.links(f)
	replaces := f.bridge.Plain != n.Want.Plain || (set.HasOtherBuild() && !mayWait(set))
	if replaces && len(set.Sites) > 1 && len(f.users()) > 0 {
		warnings.Addf("Traffic between nodes pauses", "the apply replaces its links. For some seconds, no App reaches another node.")
	}
	return warnings, nil
}

func (n Network) check(ctx context.Context, f serverState) error {
	if n.IsNew && f.bridge != nil && f.bridge.Plain != n.Want.Plain && len(f.users()) > 0 {
		return inventory.Refusal("it exists with encrypted = %t, and these use it: %s. Another state may manage it, so a creation doesn't change that. "+
			"If it is yours, keep or import the resource, and change encrypted in an update", !f.bridge.Plain, inventory.Joined(f.users())).Err
	}

	isNew := f.bridge == nil || n.changesSubnet(f)
	if err := f.checkNodes(); err != nil && (isNew || f.bridge.Plain != n.Want.Plain) {
		return err
	}
	if !isNew {
		return nil
	}

	if f.bridge != nil && len(f.users()) > 0 {
		return inventory.Refusal("its subnet can't change while these use it: %s. Keep subnet = %q, or move them to a new network",
			inventory.Joined(f.users()), f.bridge.Subnet).Err
	}
	_, err := n.Want.ChooseSubnet(ctx, n.Engine.Incus)
	return err
}

func (n Network) changesSubnet(f serverState) bool {
	return f.bridge != nil && n.Want.Subnet.IsValid() && n.Want.Subnet != f.bridge.Subnet
}

// checkNodes returns an error unless all nodes are online. Incus changes no bridge while one is offline, and starts no link on an evacuated one.
func (f serverState) checkNodes() error {
	for _, node := range f.nodes.Nodes {
		if !node.Online() {
			return inventory.Refusal("this change needs all nodes, but %s is %s. Bring the node back, or remove it from the cluster",
				node.Name, node.Status).Err
		}
	}
	return nil
}
