package addresses

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file decides which App gets which address. Addresses are never released explicitly. Instead, the next App that needs an address calls
// Reconcile, which drops the entries that are no longer in use.

// Allocations is the table of the addresses that have been allocated on one network. Its JSON names are part of app.Format.
type Allocations struct {
	Network string                `json:"network"`
	Project string                `json:"project"`
	Subnet  Subnet                `json:"subnet"`
	Last    netip.Addr            `json:"last,omitzero"`     // the latest allocation; the next search starts after it
	Holders map[netip.Addr]string `json:"holders,omitempty"` // the App that owns each address, or the name of an unmanaged instance
}

// InUse holds the addresses that instances actually have, as found by Observe.
type InUse struct {
	Holders       map[netip.Addr]string // the App that uses each address, or the name of an unmanaged instance
	NodeOfOffline map[string]string     // maps each instance on an offline node, whose addresses are unknown, to that node
}

// offlineNodes returns the offline nodes that have an instance whose name, followed by a dash, starts with prefix. So the prefix "web-" selects the instances
// that may belong to the App web: "web" itself, and names such as "web-1".
func (u InUse) offlineNodes(prefix string) (nodes []string) {
	for name, node := range u.NodeOfOffline {
		if strings.HasPrefix(name+"-", prefix) {
			nodes = append(nodes, node)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(nodes)))
}

// UnseenHolders returns the holders of the allocated addresses that no visible instance uses.
func (a Allocations) UnseenHolders(inUse InUse) (holders []string) {
	for address, holder := range a.Holders {
		if inUse.Holders[address] == "" {
			holders = append(holders, holder)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(holders)))
}

// Reconcile returns a copy of the table that includes all addresses in use, and drops the unused addresses of the holders in idle.
//
// idle lists the holders for which no apply was running before the instances were listed. Any other holder may be about to create the instance for
// its address. Nothing is dropped while an offline node has instances, because their addresses are unknown.
func (a Allocations) Reconcile(inUse InUse, idle []string) Allocations {
	holders := map[netip.Addr]string{}
	for address, holder := range a.Holders {
		if len(inUse.NodeOfOffline) > 0 || !slices.Contains(idle, holder) {
			holders[address] = holder
		}
	}

	maps.Copy(holders, inUse.Holders)
	a.Holders = holders
	return a
}

// Allocate records count free addresses for an App and returns them. It goes through the pool round-robin to delay the reuse of an address, because a
// node keeps the DHCP lease of an instance that has moved away.
func (a *Allocations) Allocate(app string, count int, inUse InUse) ([]netip.Addr, error) {
	pool := a.Subnet.Pool()
	next := slices.Index(pool, a.Last) + 1
	free := slices.DeleteFunc(slices.Concat(pool[next:], pool[:next]), func(address netip.Addr) bool { return a.Holders[address] != "" })
	if len(free) < count {
		return nil, inventory.Refusal("network %s has %d free addresses of %d, and the new instances need %d. %s",
			a.Network, len(free), len(pool), count, adviceIfFull(inUse)).Err
	}

	for _, address := range free[:count] {
		a.Holders[address] = app
		a.Last = address
	}
	return free[:count], nil
}

func adviceIfFull(inUse InUse) string {
	if len(inUse.NodeOfOffline) > 0 {
		const anyInstance = "" // every name has this prefix
		return fmt.Sprintf("No address becomes free while a node is offline. Bring %s back, or remove it from the cluster",
			inventory.Joined(inUse.offlineNodes(anyInstance)))
	}
	return "An update needs addresses beside those of the old instances. Run fewer replicas, or move Apps to another network with a larger subnet"
}

// Claim records an address that the user has chosen for an App, or returns an error if the address is not available. idle lists the holders for which
// no apply is running, so that an unused address of theirs can be taken over.
//
// Unlike Allocate, Claim can't fall back to another address. While a node is offline, it therefore judges by the names of that node's instances
// whether the previous holder may still use the address. This allows an App to be replaced or renamed during the outage.
func (a *Allocations) Claim(app string, address netip.Addr, inUse InUse, idle []string) error {
	pool, holder := a.Subnet.Pool(), a.Holders[address]
	if !slices.Contains(pool, address) {
		return inventory.Refusal("ipv4.address %s is not in the pool of network %s. Choose an address in %s, or remove the key",
			address, a.Network, FormatRange(pool)).Err
	}

	isLeftOver := inUse.Holders[address] == "" && slices.Contains(idle, holder)
	if nodes := inUse.offlineNodes(holder + "-"); isLeftOver && len(nodes) > 0 {
		return inventory.Refusal("an instance of %s on an offline node may still have the address %s. Bring %s back, or choose another ipv4.address",
			holder, address, inventory.Joined(nodes)).Err
	}
	if holder != "" && holder != app && !isLeftOver {
		return inventory.Refusal("%s has the address %s on network %s. Choose another ipv4.address, or free this one first",
			holder, address, a.Network).Err
	}

	a.Holders[address] = app
	return nil
}
