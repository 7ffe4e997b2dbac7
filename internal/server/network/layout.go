package network

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
)

// Bridge identifies one of a stack's bridges. The zero value is an overlay, or the only bridge of a stack that 4a513180 has created.
// The JSON names in this file are part of app.Format.
type Bridge struct {
	Generation int          `json:"generation,omitempty"` // see Assign
	Index      int          `json:"index,omitempty"`
	Gateway    netip.Prefix `json:"gateway,omitzero"` // the server's address and the subnet, if the user has chosen them
}

// Compare sorts the newest generation first, and in it the stack's main bridge.
func (b Bridge) Compare(other Bridge) int {
	return cmp.Or(cmp.Compare(other.Generation, b.Generation), cmp.Compare(b.Index, other.Index))
}

// Access says whom a service reaches.
type Access struct {
	Networks map[string][]string `json:"networks,omitempty"` // its names on each network. All stacks of a project share the names of networks.
	Internal bool                `json:"internal,omitempty"` // it reaches nothing else
	Sealed   bool                `json:"-"`                  // with Internal: not even the name servers of other bridges, which Incus exempts from an ACL
	Address  netip.Addr          `json:"address,omitzero"`   // if it is fixed
	Exact    bool                `json:"exact,omitempty"`    // it can't do with another subnet than that of Bridge.Gateway

	// Addressed gives each replica a fixed address, so that its names and its firewall don't depend on its instance or its node.
	Addressed bool `json:"addressed,omitempty"`
	// The rest need Addressed.
	Pooled bool `json:"pooled,omitempty"` // its names resolve to all replicas that serve
	Spare  bool `json:"spare,omitempty"`  // each replica has a second address, for an instance that starts beside the old one
	Spans  bool `json:"spans,omitempty"`  // all nodes reach it
	Plain  bool `json:"plain,omitempty"`  // without encryption
}

// Member is a service on its bridge.
type Member struct {
	App    string
	Bridge Bridge
	Names  map[string]string // the instance for each name; with Access.Pooled, the name itself
	// Replicas has the name of each replica that needs an address, with the address that its instance has now, if any.
	Replicas map[string]netip.Addr
	Reserved []string // see Addressing.Reserved
	PerNode  bool     // its replicas have the names of their nodes
	Access
}

// Layout is the members of a stack. During an update, it has the new ones and then the former ones.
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

// only returns the members of a bridge.
func (l Layout) only(b Bridge) Layout {
	return slices.DeleteFunc(slices.Clone(l), func(m Member) bool { return m.Bridge != b })
}

// Group is the Apps that have the same networks, and so share a bridge.
type Group struct {
	Apps    []string
	Gateway netip.Prefix
}

// Assign returns the bridge of each App. former has those of the existing Apps.
//
// If one App has to move, all move to a new generation of bridges. The former ones then stay as they are for a rollback, and no name server
// is left with the lease of an instance that has moved.
func Assign(groups []Group, former map[string]Bridge) map[string]Bridge {
	var old []Bridge
	for _, b := range former {
		old = append(old, b)
	}
	slices.SortFunc(old, Bridge.Compare)
	var next Bridge
	for _, b := range old {
		next = Bridge{Generation: old[0].Generation, Index: max(next.Index, b.Index+1)}
	}
	owners := map[Bridge]int{}
	kept := map[int]Bridge{}
	moves := len(old) == 0 || old[len(old)-1].Generation != next.Generation
	for n, g := range groups {
		for _, name := range g.Apps {
			if b, exists := former[name]; exists {
				owner, taken := owners[b]
				other, has := kept[n]
				moves = moves || (taken && owner != n) || (has && other != b) || b.Gateway != g.Gateway
				owners[b], kept[n] = n, b
			}
		}
	}
	if moves {
		next = Bridge{Generation: next.Generation + 1}
		kept = nil
		old = nil
	}
	all := map[string]Bridge{}
	for n, g := range groups {
		b, has := kept[n]
		vacant := slices.IndexFunc(old, func(b Bridge) bool { _, taken := owners[b]; return !taken && b.Gateway == g.Gateway })
		if !has && vacant >= 0 {
			b, owners[old[vacant]] = old[vacant], n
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

// IsShared reports whether a member is on a network that other stacks may join.
func (l Layout) IsShared(stack string) bool {
	return slices.ContainsFunc(l, func(m Member) bool { return AnyIsShared(stack, m.Networks) })
}

// AnyIsShared reports whether any of some networks lacks the name that Docker gives to those of a stack.
func AnyIsShared(stack string, networks map[string][]string) bool {
	for name := range networks {
		if !strings.HasPrefix(name, stack+"_") {
			return true
		}
	}
	return false
}
