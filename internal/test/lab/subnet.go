//go:build linux

package lab

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/tool"
)

// Subnet is the address plan of a lab. All addresses belong to one subnet 10.N.0.0/16 that is unused on this machine:
//
//	10.N.16.0/20   the bridge
//	10.N.16.1      this machine's address on the bridge: gateway and DNS server of the instances
//	10.N.16.10 …   static addresses, up to 10.N.19.255
//	10.N.20.0 …    DHCP, up to 10.N.31.250. The range is large, because leases of deleted instances remain for up to 10 minutes
//	10.N.32.0/26   listen addresses of network forwards
type Subnet struct {
	Second byte `json:"second"` // N, the second byte of all addresses
}

func (s Subnet) address(third, fourth byte) netip.Addr {
	return netip.AddrFrom4([4]byte{10, s.Second, third, fourth})
}

// Gateway returns this machine's address on the bridge.
func (s Subnet) Gateway() netip.Addr { return s.address(16, 1) }

// Bridge returns the bridge's subnet.
func (s Subnet) Bridge() netip.Prefix { return netip.PrefixFrom(s.address(16, 0), 20) }

// Forwards returns the range for listen addresses of network forwards.
func (s Subnet) Forwards() netip.Prefix { return netip.PrefixFrom(s.address(32, 0), 26) }

// Forward returns the i-th listen address for tests, from 0 to forwardCount-1.
func (s Subnet) Forward(i int) netip.Addr { return s.address(32, byte(i+1)) }

// DemoForward returns the listen address for the demo and manual experiments. Tests don't use it.
func (s Subnet) DemoForward() netip.Addr { return s.address(32, 62) }

// isTestForward reports whether the listen address is reserved for tests.
func (s Subnet) isTestForward(address string) bool {
	parsed, err := netip.ParseAddr(address)
	return err == nil && s.Forwards().Contains(parsed) && !s.Forward(forwardCount-1).Less(parsed)
}

// Static returns the i-th address outside the DHCP range, from 0 to staticCount-1.
func (s Subnet) Static(i int) netip.Addr { return s.address(16+byte((i+10)/256), byte((i+10)%256)) }

const (
	forwardCount = 60
	staticCount  = 1000
)

// dhcpRange returns the DHCP range in Incus's notation.
func (s Subnet) dhcpRange() string {
	return fmt.Sprintf("%s-%s", s.address(20, 0), s.address(31, 250))
}

func (s Subnet) whole() netip.Prefix { return netip.PrefixFrom(s.address(0, 0), 16) }

// firstSecond is the lowest N that freeSubnet tries for 10.N.0.0/16. Home networks, container engines and VPNs commonly use lower numbers.
const firstSecond = 83

// freeSubnet returns a /16 that overlaps no address and no route of this machine.
func freeSubnet(ctx context.Context) (Subnet, error) {
	taken, err := takenPrefixes(ctx)
	if err != nil {
		return Subnet{}, err
	}
	for second := firstSecond; second < 256; second++ {
		subnet := Subnet{Second: byte(second)}
		if !overlaps(subnet.whole(), taken) {
			return subnet, nil
		}
	}
	return Subnet{}, fmt.Errorf("no free subnet: every 10.N.0.0/16 from N = %d is in use", firstSecond)
}

func overlaps(prefix netip.Prefix, taken []netip.Prefix) bool {
	for _, other := range taken {
		if prefix.Overlaps(other) {
			return true
		}
	}
	return false
}

func takenPrefixes(ctx context.Context) ([]netip.Prefix, error) {
	var taken []netip.Prefix
	addresses, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list network addresses: %w", err)
	}
	for _, address := range addresses {
		if prefix, err := netip.ParsePrefix(address.String()); err == nil && prefix.Addr().Is4() {
			taken = append(taken, prefix.Masked())
		}
	}
	output, err := tool.Command(ctx, "ip", "-4", "route", "show", "table", "all").Output()
	if err != nil {
		return nil, fmt.Errorf("list network routes: %w", err)
	}
	return append(taken, routePrefixes(string(output))...), nil
}

// routePrefixes returns the destinations in the output of `ip route`, without the default route.
func routePrefixes(routes string) []netip.Prefix {
	var prefixes []netip.Prefix
	for line := range strings.Lines(routes) {
		for _, word := range strings.Fields(line) {
			if prefix, err := netip.ParsePrefix(word); err == nil {
				prefixes = append(prefixes, prefix.Masked())
				break
			}
			if address, err := netip.ParseAddr(word); err == nil {
				prefixes = append(prefixes, netip.PrefixFrom(address, address.BitLen()))
				break
			}
			if word == "default" {
				break
			}
		}
	}
	return prefixes
}
