package network

import (
	"context"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Addressing is the fixed addresses of a bridge; see Access.Addressed. Its JSON names are part of app.Format.
type Addressing struct {
	Slots map[string]Slot   `json:"slots,omitempty"` // by the name of the replica
	Pools map[string]string `json:"pools,omitempty"` // the App for each name that all its replicas have
	Link  *Link             `json:"link,omitempty"`  // nil unless the bridge has pools or spans the nodes; see package link
	// Reserved are the names that replicas may get later. They already resolve to the link, so a change of the replicas doesn't restart dnsmasq.
	Reserved []string `json:"reserved,omitempty"`
}

// Slot is the addresses of a replica: one, or two with Access.Spare.
type Slot struct {
	App       string       `json:"app"`
	Addresses []netip.Addr `json:"addresses"`
}

// Link holds the settings that the links of a bridge share. Without Nodes, they have no tunnel.
type Link struct {
	Address netip.Addr          `json:"address"`
	Port    uint16              `json:"port,omitempty"`
	Plain   bool                `json:"plain,omitempty"`
	MAC     string              `json:"mac,omitempty"`    // empty for any
	Learns  bool                `json:"learns,omitempty"` // see link.Settings
	Nodes   map[string]LinkNode `json:"nodes,omitempty"`
}

// LinkNode is a node's end of the tunnel.
type LinkNode struct {
	Own      netip.Addr `json:"own"`      // in the subnet of the bridge
	Endpoint netip.Addr `json:"endpoint"` // of the node
}

// Each bridge that spans the nodes has one of these UDP ports. The first follows WireGuard's usual one.
const (
	FirstPort = 51821
	LastPort  = 51999
)

// Spans reports whether all nodes reach the instances on a bridge.
func Spans(bridge incus.Network) bool {
	link := segmentOf(bridge).Link
	return link != nil && len(link.Nodes) > 0
}

// AddressesOf returns all addresses of an App, or of all Apps if name is empty.
func (a Addressing) AddressesOf(name string) (all []netip.Addr) {
	for _, slot := range a.Slots {
		if name == "" || slot.App == name {
			all = append(all, slot.Addresses...)
		}
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return slices.Compact(all)
}

// LinkedNames returns the names that the link answers for, each with the addresses that it may have.
func (a Addressing) LinkedNames() map[string][]netip.Addr {
	if a.Link == nil {
		return nil
	}
	all := map[string][]netip.Addr{}
	for name, of := range a.Pools {
		all[name] = a.AddressesOf(of)
	}
	for name, slot := range a.Slots {
		if len(slot.Addresses) > 1 {
			all[name] = slot.Addresses
		}
	}
	return all
}

// taken returns the addresses that DHCP must give to no other instance.
func (a Addressing) taken() []netip.Addr {
	all := a.AddressesOf("")
	if a.Link != nil {
		all = append(all, a.Link.Address)
		for _, node := range a.Link.Nodes {
			all = append(all, node.Own)
		}
	}
	return all
}

// reservedAddresses returns those that later replicas get. Unless DHCP leaves them out from the start, each new one restarts dnsmasq.
func (a Addressing) reservedAddresses(gateway netip.Prefix) (all []netip.Addr) {
	if len(a.Reserved) == 0 || !gateway.Addr().Is4() {
		return nil
	}

	const mostBits = 9
	count := 1 << min(max(31-gateway.Bits(), 0), mostBits) // the lower half of the subnet
	for address := gateway.Masked().Addr(); len(all) < count; address = address.Next() {
		all = append(all, address)
	}
	return all
}

// Addressed is a bridge with fixed addresses, as the server has it.
type Addressed struct {
	Name     string
	Gateway  netip.Prefix
	IsShared bool // other stacks may join one of its networks
	Addressing
}

// ReadAddressed returns those bridges of the stack that have fixed addresses, by name.
func (n Network) ReadAddressed(ctx context.Context, server Incus) (map[string]Addressed, error) {
	found, err := n.survey(ctx, server)
	if err != nil {
		return nil, err
	}
	all := map[string]Addressed{}
	for _, s := range found.present {
		if len(s.Slots) > 0 {
			all[s.Name] = Addressed{s.Name, gatewayOf(s.Network), AnyIsShared(n.Owner, s.Networks), s.Addressing}
		}
	}
	return all, nil
}
