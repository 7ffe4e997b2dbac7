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

// leaseLimit is how long the DHCP client of Incus 7.0 goes on asking after it has let the container start.
const leaseLimit = 26 * time.Second

// The routing tables for the answers of each interface.
const (
	stackTable = 100
	lanTable   = 101
)

// joinLAN makes the home network the main one. Private addresses outside it go through the server, because other stacks have such addresses.
// An answer leaves where its question came in.
func joinLAN(s launcher.Settings) error {
	router, err := takeAddress(*s.Network.LAN)
	if err != nil {
		return err
	}
	server, _ := netip.ParseAddr(s.Bridge)
	stack := linkOf("eth0", server)
	lan := linkOf(launcher.LANDevice, router)
	if !stack.address.IsValid() {
		return errors.New("the bridge of the stack has given no address. Check that the server's firewall allows DHCP from it")
	}
	multicast := netip.MustParsePrefix("224.0.0.0/3") // with the broadcast address
	errs := []error{stack.routeAnswers(stackTable), lan.route(unix.RT_TABLE_MAIN, multicast, netip.Addr{})}
	for _, private := range []string{"10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"} {
		errs = append(errs, stack.route(unix.RT_TABLE_MAIN, netip.MustParsePrefix(private), server))
	}
	for _, text := range s.Server { // macvlan doesn't reach its own parent
		own, _ := netip.ParseAddr(text)
		errs = append(errs, stack.route(unix.RT_TABLE_MAIN, netip.PrefixFrom(own, own.BitLen()), server))
	}
	if router.IsValid() {
		errs = append(errs, lan.routeAnswers(lanTable), lan.route(unix.RT_TABLE_MAIN, everywhere, router))
	} else {
		errs = append(errs, stack.route(unix.RT_TABLE_MAIN, everywhere, server))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("could not set the routes for the home network: %w", err)
	}
	return nil
}

// takeAddress returns the router, if there is one, when the interface has its address.
func takeAddress(h launcher.LAN) (router netip.Addr, err error) {
	if h.Address == "" {
		for end := time.Now().Add(leaseLimit); !addressOf(launcher.LANDevice).IsValid(); {
			if time.Now().After(end) {
				return router, errors.New("no DHCP server on the home network has answered. Check its parent, or set a fixed address in host_network")
			}
			time.Sleep(time.Second) // the route follows the address
		}
		return routerOf(launcher.LANDevice), nil
	}
	lan := linkOf(launcher.LANDevice, router)
	for _, leased := range addressesOf(launcher.LANDevice) { // Incus 7.0 asks for a lease on each macvlan device
		err = errors.Join(err, lan.changeAddress(unix.RTM_DELADDR, leased))
	}
	fixed, _ := netip.ParsePrefix(h.Address)
	if err := errors.Join(err, lan.changeAddress(unix.RTM_NEWADDR, fixed)); err != nil {
		return router, fmt.Errorf("could not set the address %s: %w", h.Address, err)
	}
	router, _ = netip.ParseAddr(h.Gateway)
	return router, nil
}

// routerOf returns the gateway of the default route on an interface.
func routerOf(name string) netip.Addr {
	table, _ := os.ReadFile("/proc/net/route")
	for line := range strings.Lines(string(table)) {
		columns := strings.Fields(line)
		if len(columns) > 2 && columns[0] == name && columns[1] == "00000000" {
			number, _ := strconv.ParseUint(columns[2], 16, 32)
			return netip.AddrFrom4([4]byte(native(int(number))))
		}
	}
	return netip.Addr{}
}

var everywhere = netip.MustParsePrefix("0.0.0.0/0")

// link is a network interface.
type link struct {
	index   int
	address netip.Prefix
	router  netip.Addr
}

func linkOf(name string, router netip.Addr) link {
	l := link{address: addressOf(name), router: router}
	if found, err := net.InterfaceByName(name); err == nil {
		l.index = found.Index
	}
	return l
}

func native(value int) []byte { return binary.NativeEndian.AppendUint32(nil, uint32(value)) }

func (l link) changeAddress(kind uint16, address netip.Prefix) error {
	header := slices.Concat([]byte{unix.AF_INET, byte(address.Bits()), 0, unix.RT_SCOPE_UNIVERSE}, native(l.index))
	own := address.Addr().AsSlice()
	broadcast := binary.BigEndian.AppendUint32(nil, binary.BigEndian.Uint32(own)|^uint32(0)>>address.Bits())
	return send(unix.NETLINK_ROUTE, message(kind, header, field(unix.IFA_LOCAL, own), field(unix.IFA_ADDRESS, own), field(unix.IFA_BROADCAST, broadcast)))
}

// route adds a route, which yields to those of the kernel and of DHCP. via is invalid for a destination on the link.
func (l link) route(table byte, to netip.Prefix, via netip.Addr) error {
	const metric = 100
	scope := byte(unix.RT_SCOPE_LINK)
	fields := slices.Concat(field(unix.RTA_DST, to.Masked().Addr().AsSlice()), field(unix.RTA_OIF, native(l.index)), field(unix.RTA_PRIORITY, native(metric)))
	if via.IsValid() {
		scope = unix.RT_SCOPE_UNIVERSE
		fields = append(fields, field(unix.RTA_GATEWAY, via.AsSlice())...)
	}
	header := []byte{unix.AF_INET, byte(to.Bits()), 0, 0, table, unix.RTPROT_BOOT, scope, unix.RTN_UNICAST, 0, 0, 0, 0}
	return send(unix.NETLINK_ROUTE, message(unix.RTM_NEWROUTE, header, fields))
}

// routeAnswers sends all packets from the address of a link through that link.
func (l link) routeAnswers(table byte) error {
	rule := []byte{unix.AF_INET, 0, 32, 0, table, 0, 0, unix.FR_ACT_TO_TBL, 0, 0, 0, 0}
	return errors.Join(
		l.route(table, l.address, netip.Addr{}), l.route(table, everywhere, l.router),
		send(unix.NETLINK_ROUTE, message(unix.RTM_NEWRULE, rule, field(unix.FRA_SRC, l.address.Addr().AsSlice()))))
}
