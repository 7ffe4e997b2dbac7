//go:build linux

package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file sets up a service that has two network interfaces: eth0 on the stack's bridge, and launcher.LANDevice on the LAN, the physical network of the
// server. Error messages call the LAN the "home network".

// dhcpTimeout is how long the DHCP client of Incus 7.0 keeps trying after it has let the container start.
const dhcpTimeout = 26 * time.Second

// The routing tables for replies, one for each interface; see routeBySource.
const (
	stackTable = 100
	lanTable   = 101
)

// joinLAN configures the LAN interface and makes it the default route, if the LAN has a router. Private addresses outside the LAN's subnet are still routed
// through the server, because other stacks use such addresses. A reply leaves through the interface on which the request arrived.
func joinLAN(s launcher.Settings) error {
	router, err := acquireLANAddress(*s.Network.LAN)
	if err != nil {
		return err
	}

	bridgeGateway, _ := netip.ParseAddr(s.BridgeAddress)
	stack := interfaceOf("eth0", bridgeGateway)
	lan := interfaceOf(launcher.LANDevice, router)
	if !stack.address.IsValid() {
		return errors.New("the bridge of the stack has given no address. Check that the server's firewall allows DHCP from it")
	}

	multicast := netip.MustParsePrefix("224.0.0.0/3") // goes to the LAN; also covers the broadcast address
	errs := []error{stack.routeBySource(stackTable), lan.addRoute(unix.RT_TABLE_MAIN, multicast, netip.Addr{})}
	for _, private := range []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"} {
		errs = append(errs, stack.addRoute(unix.RT_TABLE_MAIN, netip.MustParsePrefix(private), bridgeGateway))
	}
	for _, text := range s.ServerAddrs { // reach the server through the bridge, because a macvlan interface can't reach its own host
		serverAddress, _ := netip.ParseAddr(text)
		errs = append(errs, stack.addRoute(unix.RT_TABLE_MAIN, netip.PrefixFrom(serverAddress, serverAddress.BitLen()), bridgeGateway))
	}
	if router.IsValid() {
		errs = append(errs, lan.routeBySource(lanTable), lan.addRoute(unix.RT_TABLE_MAIN, defaultRoute, router))
	} else {
		errs = append(errs, stack.addRoute(unix.RT_TABLE_MAIN, defaultRoute, bridgeGateway))
	}

	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("could not set the routes for the home network: %w", err)
	}
	return nil
}

// acquireLANAddress waits until the LAN interface has an address from DHCP, or assigns the configured static address. It returns the LAN's router, or the
// zero value if there is none.
func acquireLANAddress(config launcher.LAN) (router netip.Addr, err error) {
	if config.Address == "" {
		for end := time.Now().Add(dhcpTimeout); !addressOf(launcher.LANDevice).IsValid(); {
			if time.Now().After(end) {
				return router, errors.New("no DHCP server on the home network has answered. Check its parent, or set a fixed address in host_network")
			}
			time.Sleep(time.Second) // poll slowly, so that the default route, which arrives just after the address, is there when the loop ends
		}
		return defaultGateway(launcher.LANDevice), nil
	}

	lan := interfaceOf(launcher.LANDevice, router)           // router is still zero, and isn't needed to change addresses
	for _, leased := range addressesOf(launcher.LANDevice) { // Incus 7.0 requests a DHCP lease on every macvlan device
		err = errors.Join(err, lan.changeAddress(unix.RTM_DELADDR, leased))
	}
	fixed, _ := netip.ParsePrefix(config.Address)
	if err := errors.Join(err, lan.changeAddress(unix.RTM_NEWADDR, fixed)); err != nil {
		return router, fmt.Errorf("could not set the address %s: %w", config.Address, err)
	}
	router, _ = netip.ParseAddr(config.Gateway)
	return router, nil
}

// defaultGateway returns the gateway of the default route on the named interface, or the zero value if there is none.
func defaultGateway(name string) netip.Addr {
	table, _ := os.ReadFile("/proc/net/route")
	for line := range strings.Lines(string(table)) {
		columns := strings.Fields(line)
		if len(columns) > 2 && columns[0] == name && columns[1] == "00000000" { // the columns are interface, destination and gateway
			number, _ := strconv.ParseUint(columns[2], 16, 32)
			return netip.AddrFrom4([4]byte(nativeUint32(int(number)))) // the file shows the address's bytes as a number in the machine's byte order
		}
	}
	return netip.Addr{}
}

var defaultRoute = netip.MustParsePrefix("0.0.0.0/0")

// netInterface is a network interface, with its IPv4 address and its router.
type netInterface struct {
	index   int
	address netip.Prefix
	router  netip.Addr
}

// interfaceOf looks up the named interface. Its index and address are zero if it doesn't exist.
func interfaceOf(name string, router netip.Addr) netInterface {
	l := netInterface{address: addressOf(name), router: router}
	if found, err := net.InterfaceByName(name); err == nil {
		l.index = found.Index
	}
	return l
}

// nativeUint32 encodes a 32-bit number in the machine's byte order.
func nativeUint32(value int) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(value)) }

// changeAddress adds (kind is RTM_NEWADDR) or removes (kind is RTM_DELADDR) an address of the interface.
func (l netInterface) changeAddress(kind uint16, address netip.Prefix) error {
	header := slices.Concat([]byte{unix.AF_INET, byte(address.Bits()), 0, unix.RT_SCOPE_UNIVERSE}, nativeUint32(l.index)) // struct ifaddrmsg
	own := address.Addr().AsSlice()
	broadcast := binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(own)|^uint32(0)>>address.Bits())
	return sendNetlink(unix.NETLINK_ROUTE,
		netlinkMessage(kind, header, field(unix.IFA_LOCAL, own), field(unix.IFA_ADDRESS, own), field(unix.IFA_BROADCAST, broadcast)))
}

// addRoute adds a route through the interface. Its metric gives the routes of the kernel and of DHCP precedence. via is the gateway, or the zero value for
// a directly connected destination.
func (l netInterface) addRoute(table byte, to netip.Prefix, via netip.Addr) error {
	const metric = 100
	scope := byte(unix.RT_SCOPE_LINK)
	fields := slices.Concat(field(unix.RTA_DST, to.Masked().Addr().AsSlice()), field(unix.RTA_OIF, nativeUint32(l.index)),
		field(unix.RTA_PRIORITY, nativeUint32(metric)))
	if via.IsValid() {
		scope = unix.RT_SCOPE_UNIVERSE
		fields = append(fields, field(unix.RTA_GATEWAY, via.AsSlice())...)
	}
	// struct rtmsg: family, prefix lengths of destination and source, TOS, table, protocol, scope, type and flags.
	header := []byte{unix.AF_INET, byte(to.Bits()), 0, 0, table, unix.RTPROT_BOOT, scope, unix.RTN_UNICAST, 0, 0, 0, 0}
	return sendNetlink(unix.NETLINK_ROUTE, netlinkMessage(unix.RTM_NEWROUTE, header, fields))
}

// routeBySource uses the given routing table to send all packets whose source is the interface's address out through that interface.
func (l netInterface) routeBySource(table byte) error {
	rule := []byte{unix.AF_INET, 0, 32, 0, table, 0, 0, unix.FR_ACT_TO_TBL, 0, 0, 0, 0} // as in `ip rule add from ADDRESS/32 table TABLE`
	return errors.Join(
		l.addRoute(table, l.address, netip.Addr{}), l.addRoute(table, defaultRoute, l.router),
		sendNetlink(unix.NETLINK_ROUTE, netlinkMessage(unix.RTM_NEWRULE, rule, field(unix.FRA_SRC, l.address.Addr().AsSlice()))))
}
