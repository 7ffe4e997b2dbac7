package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file decides who gets an address. Nothing gives an address back: the next App that needs one finds those that have become free.

// Allocations has the addresses that were given out. Its JSON names are part of app.Format.
type Allocations struct {
	Network string                `json:"network"`
	Project string                `json:"project"`
	Subnet  Subnet                `json:"subnet"`
	Last    netip.Addr            `json:"last,omitzero"`     // the next search begins after it
	Holders map[netip.Addr]string `json:"holders,omitempty"` // the names of Apps, and of other instances
}

// InUse holds the addresses that a list of the instances shows.
type InUse struct {
	Holders map[netip.Addr]string
	Hidden  map[string]string // the node of each instance that doesn't show its addresses
}

// offline returns the nodes that hide an instance whose name has a prefix.
func (s InUse) offline(prefix string) (nodes []string) {
	for name, node := range s.Hidden {
		if strings.HasPrefix(name+"-", prefix) {
			nodes = append(nodes, node)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// Unseen returns the holders of the addresses that no visible instance has.
func (l Allocations) Unseen(seen InUse) (holders []string) {
	for address, holder := range l.Holders {
		if seen.Holders[address] == "" {
			holders = append(holders, holder)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(holders)))
}

// Reconcile returns the ledger with the addresses that instances have, and without those that have become free. idle has the holders that had no
// apply before the instances were listed. Any other holder may be about to create the instance for its address.
func (l Allocations) Reconcile(seen InUse, idle []string) Allocations {
	holders := map[netip.Addr]string{}
	for address, holder := range l.Holders {
		if len(seen.Hidden) > 0 || !slices.Contains(idle, holder) {
			holders[address] = holder
		}
	}

	maps.Copy(holders, seen.Holders)
	l.Holders = holders
	return l
}

// Allocate enters the next free addresses for an App. It takes them in turn, because a node keeps the lease of an instance that has left it.
func (l *Allocations) Allocate(app string, count int, seen InUse) ([]netip.Addr, error) {
	pool := l.Subnet.Pool()
	next := slices.Index(pool, l.Last) + 1
	free := slices.DeleteFunc(slices.Concat(pool[next:], pool[:next]), func(address netip.Addr) bool { return l.Holders[address] != "" })
	if len(free) < count {
		return nil, inventory.Refusal("network %s has %d free addresses of %d, and the new instances need %d. %s",
			l.Network, len(free), len(pool), count, adviceIfFull(seen)).Err
	}

	for _, address := range free[:count] {
		l.Holders[address] = app
		l.Last = address
	}
	return free[:count], nil
}

func adviceIfFull(seen InUse) string {
	if len(seen.Hidden) > 0 {
		return fmt.Sprintf("No address becomes free while a node is offline. Bring %s back, or remove it from the cluster", inventory.Joined(seen.offline("")))
	}
	return "An update needs addresses beside those of the old instances. Run fewer replicas, or move Apps to another network with a larger subnet"
}

// Claim enters the address that a user has chosen for an App. idle is as for Settle. Unlike Give, it can't take another address. So it trusts
// the names on an offline node, and an App can be replaced or renamed then.
func (l *Allocations) Claim(app string, address netip.Addr, seen InUse, idle []string) error {
	pool, holder := l.Subnet.Pool(), l.Holders[address]
	if !slices.Contains(pool, address) {
		return inventory.Refusal("ipv4.address %s is not in the pool of network %s. Choose an address in %s, or remove the key",
			address, l.Network, Span(pool)).Err
	}

	isLeftOver := seen.Holders[address] == "" && slices.Contains(idle, holder)
	if nodes := seen.offline(holder + "-"); isLeftOver && len(nodes) > 0 {
		return inventory.Refusal("an instance of %s on an offline node may still have the address %s. Bring %s back, or choose another ipv4.address",
			holder, address, inventory.Joined(nodes)).Err
	}
	if holder != "" && holder != app && !isLeftOver {
		return inventory.Refusal("%s has the address %s on network %s. Choose another ipv4.address, or free this one first",
			holder, address, l.Network).Err
	}

	l.Holders[address] = app
	return nil
}
