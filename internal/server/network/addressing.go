package network

import (
	"context"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file describes the fixed IP addresses of a bridge. They are stored in the bridge's tags, and allocate.go assigns them.
//
// A link is a helper container that the bridge has on each node that needs one. It answers the DNS queries for names with several possible addresses,
// and tunnels packets to the other nodes.

// Addressing holds the fixed addresses on a bridge, with which DNS names and firewall rules stay valid when an instance is replaced or moved.
// Its JSON names are part of app.Format.
type Addressing struct {
	// Slots holds the addresses of each replica, keyed by replica name.
	Slots map[string]Slot `json:"slots,omitempty"`
	// PooledNames maps each DNS name that resolves to all replicas of an App to the name of that App.
	PooledNames map[string]string `json:"pools,omitempty"`
	// Link is nil unless the bridge has PooledNames or spans several nodes.
	Link *Link `json:"link,omitempty"`
	// ReservedNames lists names that future replicas may get. dnsmasq forwards them to the link in advance, so that scaling doesn't restart dnsmasq.
	ReservedNames []string `json:"reserved,omitempty"`
}

// Slot holds the fixed addresses of one replica: one address, or two if a new instance has to run alongside the old one during an update.
type Slot struct {
	App       string       `json:"app"`
	Addresses []netip.Addr `json:"addresses"`
}

// Link holds the settings that the link containers of a bridge share. If Nodes is empty, there is no tunnel between nodes.
type Link struct {
	Address       netip.Addr          `json:"address"` // the same on all nodes, unlike LinkNode.LinkAddress
	Port          uint16              `json:"port,omitempty"`
	IsUnencrypted bool                `json:"plain,omitempty"`  // the tunnel is not encrypted
	MAC           string              `json:"mac,omitempty"`    // empty if any MAC address will do
	LearnsHosts   bool                `json:"learns,omitempty"` // the link answers DNS queries from the hosts that it has learned, not from a configured list
	Nodes         map[string]LinkNode `json:"nodes,omitempty"`
}

// LinkNode is a node's end of the tunnel.
type LinkNode struct {
	LinkAddress netip.Addr `json:"own"`      // the link's own address in the bridge's subnet
	Endpoint    netip.Addr `json:"endpoint"` // the address at which the other nodes reach this node
}

// The range of UDP ports for tunnels. Each bridge that spans several nodes uses one port. The range starts just above WireGuard's default port.
const (
	FirstPort = 51821
	LastPort  = 51999
)

// SpansNodes reports whether a bridge has a tunnel, so that its instances can be reached from every node.
func SpansNodes(bridge incus.Network) bool {
	link := parseBridge(bridge).Link
	return link != nil && len(link.Nodes) > 0
}

// allApps is the name for which AddressesOf returns the addresses of all Apps.
const allApps = ""

// AddressesOf returns all addresses of an App, or of all Apps if name is empty.
func (a Addressing) AddressesOf(name string) (all []netip.Addr) {
	for _, slot := range a.Slots {
		if name == allApps || slot.App == name {
			all = append(all, slot.Addresses...)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// LinkedNames returns the DNS names that the link resolves, each with the addresses that the name can resolve to. These are the names that
// have more than one possible address: the pooled names of Apps, and the names of replicas with two addresses.
func (a Addressing) LinkedNames() map[string][]netip.Addr {
	if a.Link == nil {
		return nil
	}
	all := map[string][]netip.Addr{}
	for name, appName := range a.PooledNames {
		all[name] = a.AddressesOf(appName)
	}
	for name, slot := range a.Slots {
		if len(slot.Addresses) > 1 {
			all[name] = slot.Addresses
		}
	}
	return all
}

// assignedAddresses returns the addresses of all replicas and links. DHCP must not give them to other instances.
func (a Addressing) assignedAddresses() []netip.Addr {
	all := a.AddressesOf(allApps)
	if a.Link != nil {
		all = append(all, a.Link.Address)
		for _, node := range a.Link.Nodes {
			all = append(all, node.LinkAddress)
		}
	}
	return all
}

// Addressed describes an existing bridge that has fixed addresses.
type Addressed struct {
	Name     string
	Gateway  netip.Prefix
	IsShared bool // other stacks may join one of its Compose networks
	Addressing
}

// ReadAddressed returns the stack's bridges that have fixed addresses, keyed by bridge name.
func (n Network) ReadAddressed(ctx context.Context, server Incus) (map[string]Addressed, error) {
	found, err := n.readStackBridges(ctx, server)
	if err != nil {
		return nil, err
	}

	all := map[string]Addressed{}
	for _, s := range found.existingBridges {
		if len(s.Slots) > 0 {
			all[s.Name] = Addressed{s.Name, gatewayOf(s.Network), AnyIsShared(n.Owner, s.Networks), s.Addressing}
		}
	}
	return all, nil
}
