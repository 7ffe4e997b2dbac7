//go:build linux

package main

import (
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// dockerDNS is Docker's name server, which many configurations of nginx and HAProxy name.
var dockerDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// forwardDNS makes the kernel send what goes to dockerDNS to the real server. A process of ours could not do that beside a service that
// listens on port 53 itself. It does what these commands would:
//
//	ip route add local 127.0.0.11 dev lo src OWN table local
//	nft add rule launcher dns ip daddr 127.0.0.11 th dport 53 dnat to SERVER
func forwardDNS(own, server netip.Addr) error {
	route := []byte{unix.AF_INET, 32, 0, 0, unix.RT_TABLE_LOCAL, unix.RTPROT_BOOT, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, 0, 0, 0, 0}
	err := send(unix.NETLINK_ROUTE, message(unix.RTM_NEWROUTE, route, field(unix.RTA_DST, dockerDNS.AsSlice()),
		field(unix.RTA_OIF, native(loopback)), field(unix.RTA_PREFSRC, own.AsSlice())))
	if err != nil {
		return err
	}

	rule := slices.Concat(destination, equals(dockerDNS.AsSlice()), destinationPort, equals(portBytes(53)), translateTo(server))
	return chain{"dns", "nat", unix.NF_INET_LOCAL_OUT}.set(rule)
}
