//go:build linux

package main

import (
	"errors"
	"net"
	"net/netip"
	"os"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
)

// This file configures the interfaces, forwarding and NAT of the link's container. All of these settings apply only to the container's own network
// namespace, and not to the server.

const (
	bridgeDevice = "eth0"
	tunnelDevice = "tunnel"
)

func subnetOf(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), 32)}
}

// bringUp assigns an address to an interface and sets it up. It returns the interface's index.
func bringUp(name string, address netip.Prefix) (int, error) {
	device, err := netlink.LinkByName(name)
	if err != nil {
		return 0, err
	}
	return device.Attrs().Index, errors.Join(netlink.AddrReplace(device, &netlink.Addr{IPNet: subnetOf(address)}), netlink.LinkSetUp(device))
}

// joinBridge configures the interface on the bridge, and the default route through the bridge's gateway.
func joinBridge(s link.Settings) error {
	index, err := bringUp(bridgeDevice, s.Address)
	if err != nil {
		return err
	}
	return netlink.RouteReplace(&netlink.Route{LinkIndex: index, Gw: s.Gateway.AsSlice()})
}

// enableForwarding turns on IP forwarding and proxy ARP. The kernel then answers ARP requests for every address that is routed into the tunnel, so that
// instances on the bridge send their packets for other nodes to the link.
func enableForwarding() error {
	var errs []error
	for key, value := range map[string]string{"ip_forward": "1", "conf/eth0/proxy_arp": "1", "neigh/eth0/proxy_delay": "0"} {
		errs = append(errs, os.WriteFile("/proc/sys/net/ipv4/"+key, []byte(value), 0))
	}
	return errors.Join(errs...)
}

// masqueradeOutsiders masquerades all packets that enter the tunnel and don't come from one of the services' addresses. Other source addresses may exist on
// every node. With the link's own address as the source, replies come back the same way, through the firewall that admitted the client.
func masqueradeOutsiders(services []netip.Addr) error {
	const sourceOffset = 12 // of the source address in the IPv4 header
	var rules nftables.Conn
	table := rules.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "link"})
	chain := rules.AddChain(&nftables.Chain{
		Table: table, Name: "outsiders", Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	rules.FlushChain(chain)

	expressions := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyOIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte(tunnelDevice + "\x00")},
	}
	if len(services) > 0 {
		set := &nftables.Set{Table: table, Anonymous: true, Constant: true, KeyType: nftables.TypeIPAddr}
		var elements []nftables.SetElement
		for _, address := range services {
			elements = append(elements, nftables.SetElement{Key: address.AsSlice()})
		}
		if err := rules.AddSet(set, elements); err != nil {
			return err
		}
		expressions = append(expressions,
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: sourceOffset, Len: net.IPv4len},
			&expr.Lookup{SourceRegister: 1, SetName: set.Name, SetID: set.ID, Invert: true})
	}
	rules.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: append(expressions, &expr.Masq{})})
	return rules.Flush()
}
