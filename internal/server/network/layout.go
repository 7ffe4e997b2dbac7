package network

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// This file defines the input of the package: which service is on which bridge, and what it may reach. The JSON names in this file are part of app.Format.

// Bridge identifies one of a stack's bridges. The zero value means an OVN overlay, or the single bridge of a stack that was created by commit 4a513180.
type Bridge struct {
	Generation int          `json:"generation,omitempty"` // increases when services move between bridges; see Assign
	Index      int          `json:"index,omitempty"`
	Gateway    netip.Prefix `json:"gateway,omitzero"` // the server's address and the subnet, if the user chose them
}

// Compare orders bridges by generation, newest first. Within a generation, the stack's main bridge comes first.
func (b Bridge) Compare(other Bridge) int {
	return cmp.Or(cmp.Compare(other.Generation, b.Generation), cmp.Compare(b.Index, other.Index))
}

// Access describes how a service is connected: what it can reach, and how others find it.
type Access struct {
	// Networks lists the service's DNS names on each of its Compose networks. Stacks of a project that use the same network name share that network.
	Networks map[string][]string `json:"networks,omitempty"`
	// Internal restricts the service to those networks.
	Internal bool `json:"internal,omitempty"`
	// Sealed, together with Internal, removes the route out of the bridge. It is for sandboxes, the isolated copies of a stack. An ACL is not enough for
	// them, because Incus always lets DNS queries to the name servers of other bridges pass.
	Sealed bool `json:"-"`
	// Address is the service's ipv4_address, if it has one.
	Address netip.Addr `json:"address,omitzero"`
	// NeedsItsSubnet means that the service needs exactly the subnet of Bridge.Gateway. Without it, any free subnet will do if that subnet is taken.
	NeedsItsSubnet bool `json:"exact,omitempty"`

	// HasFixedAddress gives each replica a fixed address, so that DNS and firewall rules don't depend on its instance or node. The remaining fields require
	// HasFixedAddress.
	HasFixedAddress  bool `json:"addressed,omitempty"`
	HasStaticAddress bool `json:"static,omitempty"` // its instances don't ask DHCP for that address
	HasPooledNames   bool `json:"pooled,omitempty"` // the service's names resolve to all replicas that are serving
	HasSpareAddress  bool `json:"spare,omitempty"`  // each replica has a second address, for a new instance that runs alongside the old one
	SpansNodes       bool `json:"spans,omitempty"`  // the service is reachable from all nodes, through a tunnel
	IsUnencrypted    bool `json:"plain,omitempty"`  // the tunnel is not encrypted
}

// Member is a service on its bridge.
type Member struct {
	App    string
	Bridge Bridge
	// Names maps each DNS name of the service to an instance name. With Access.HasPooledNames, each name maps to itself.
	Names map[string]string
	// Replicas maps the name of each replica that needs a fixed address to the current address of its instance, or to the zero value.
	Replicas      map[string]netip.Addr
	ReservedNames []string // the names that future replicas may get, which DNS is prepared for in advance
	PerNode       bool     // there is one replica per node, named after the node
	Access
}

// Layout lists the services of a stack with their bridges. During an update, it lists the new members first, followed by the previous ones.
type Layout []Member

// Bridges returns the bridges in the order of Bridge.Compare.
func (l Layout) Bridges() (all []Bridge) {
	for _, m := range l {
		if !slices.Contains(all, m.Bridge) {
			all = append(all, m.Bridge)
		}
	}
	slices.SortFunc(all, Bridge.Compare)
	return all
}

// membersOn returns the members that are on bridge b.
func (l Layout) membersOn(b Bridge) Layout {
	return slices.DeleteFunc(slices.Clone(l), func(m Member) bool { return m.Bridge != b })
}

// Group is a set of Apps that are on the same Compose networks, and therefore share a bridge.
type Group struct {
	Apps    []string
	Gateway netip.Prefix
}

// Assign returns the bridge for each App, keyed by App name. current holds the bridges of the Apps that already exist.
//
// If any App has to move to another bridge, all Apps move to a new generation of bridges. The current bridges then stay unchanged for a rollback, and
// no name server keeps a stale DHCP lease for an instance that has moved.
func Assign(groups []Group, current map[string]Bridge) map[string]Bridge {
	var old []Bridge
	for _, b := range current {
		old = append(old, b)
	}
	slices.SortFunc(old, Bridge.Compare)

	// next is the bridge to add if one is needed: in the newest generation, with an unused index.
	var next Bridge
	for _, b := range old {
		next = Bridge{Generation: old[0].Generation, Index: max(next.Index, b.Index+1)}
	}

	// Each group keeps the bridge of its existing Apps. All Apps must move if they are in different generations, if two groups claim one bridge, if
	// one group is spread over two bridges, or if a subnet changes.
	groupByBridge := map[Bridge]int{}
	kept := map[int]Bridge{} // keyed by the index of the group
	mustMove := len(old) == 0 || old[len(old)-1].Generation != next.Generation
	for n, g := range groups {
		for _, name := range g.Apps {
			if b, exists := current[name]; exists {
				owner, taken := groupByBridge[b]
				other, has := kept[n]
				bridgeIsContested := taken && owner != n
				groupIsSplit := has && other != b
				mustMove = mustMove || bridgeIsContested || groupIsSplit || b.Gateway != g.Gateway
				groupByBridge[b], kept[n] = n, b
			}
		}
	}
	if mustMove {
		next = Bridge{Generation: next.Generation + 1}
		kept = nil
		old = nil // so that no bridge is reused below
	}

	// A group without a bridge reuses a vacant bridge with the right subnet, or else gets a new one.
	all := map[string]Bridge{}
	for n, g := range groups {
		b, has := kept[n]
		vacant := slices.IndexFunc(old, func(b Bridge) bool { _, taken := groupByBridge[b]; return !taken && b.Gateway == g.Gateway })
		if !has && vacant >= 0 {
			b, groupByBridge[old[vacant]] = old[vacant], n
		} else if !has {
			b = Bridge{next.Generation, next.Index, g.Gateway}
			next.Index++
		}
		for _, name := range g.Apps {
			all[name] = b
		}
	}
	return all
}

// IsShared reports whether any member is on a Compose network that other stacks may join.
func (l Layout) IsShared(stack string) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return AnyIsShared(stack, m.Networks) })
}

// AnyIsShared reports whether other stacks may join any of the networks. A network counts as private if its name has the prefix "STACK_", which
// Docker Compose gives to a stack's own networks.
func AnyIsShared(stack string, networks map[string][]string) bool {
	for name := range networks {
		if !strings.HasPrefix(name, stack+"_") {
			return true
		}
	}
	return false
}
