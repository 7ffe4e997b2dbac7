//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file writes /etc/resolv.conf and makes Docker's name server address work in the container.

// dockerDNS is the address of Docker's embedded name server. Many nginx and HAProxy configurations hard-code it.
var dockerDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// forwardDNS redirects DNS queries for dockerDNS to server. own is the container's address.
//
// The kernel does the forwarding, because a forwarding process would conflict with a service that listens on port 53 itself. The equivalent commands are:
//
//	ip route add local 127.0.0.11 dev lo src OWN table local
//	nft add rule launcher dns ip daddr 127.0.0.11 th dport 53 dnat to SERVER
func forwardDNS(own, server netip.Addr) error {
	// struct rtmsg: family, prefix lengths of destination and source, TOS, table, protocol, scope, type and flags.
	route := []byte{unix.AF_INET, 32, 0, 0, unix.RT_TABLE_LOCAL, unix.RTPROT_BOOT, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, 0, 0, 0, 0}
	err := sendNetlink(unix.NETLINK_ROUTE, netlinkMessage(unix.RTM_NEWROUTE, route, field(unix.RTA_DST, dockerDNS.AsSlice()),
		field(unix.RTA_OIF, nativeUint32(loopbackIndex)), field(unix.RTA_PREFSRC, own.AsSlice())))
	if err != nil {
		return err
	}

	if server == dockerDNS {
		return dnsChain.setRules()
	}
	return dnsChain.setRules(slices.Concat(isQueryFor(dockerDNS), dnatTo(server)))
}

var dnsChain = nftChain{name: "dns", kind: "nat", hook: unix.NF_INET_LOCAL_OUT}

func isQueryFor(server netip.Addr) []byte {
	return slices.Concat(loadDestination, equals(server.AsSlice()), loadDestinationPort, equals(portBytes(53)))
}

// writeResolvConf sets up DNS forwarding and writes /etc/resolv.conf. With Settings.DockerDNS, the file lists dockerDNS instead of the bridge's address.
// Some programs store the name server's address, and the bridge's address changes when the service's networks do.
func writeResolvConf(s launcher.Settings, own netip.Addr) error {
	search := searchDomains(s)
	file, _ := os.ReadFile("/etc/resolv.conf")
	resolvConf := withOnlyNameServer(s.BridgeAddress, string(file)) // BridgeAddress is set only if a LAN interface may have added a second name server
	server := firstNameServer(resolvConf)
	if !server.IsValid() || own.IsLoopback() { // DHCP hasn't finished, so Incus has yet to complete the file
		return nil
	}

	err := forwardDNS(own, server)
	warnOnError("answer at "+dockerDNS.String(), err)

	if len(s.Resolver.Servers) > 0 { // the user may rely on them to keep queries from the server's name servers
		if err := cmp.Or(err, startResolver(server, own)); err != nil {
			return fmt.Errorf("could not use the name servers in dns: %w", err)
		}
	}

	if s.DockerDNS && err == nil {
		resolvConf = withDockerDNS(resolvConf, server)
	}
	warnOnError("write /etc/resolv.conf", mountContentOver("/etc/resolv.conf", withSearchDomains(resolvConf, search)))
	return nil
}

// withDockerDNS returns the content of a resolv.conf in which dockerDNS replaces server and is the only name server.
func withDockerDNS(resolvConf string, server netip.Addr) string {
	lines := strings.Split(withOnlyNameServer(server.String(), resolvConf), "\n")
	if at := slices.Index(lines, "nameserver "+server.String()); at >= 0 {
		lines[at] = "nameserver " + dockerDNS.String()
	}
	return strings.Join(lines, "\n")
}
