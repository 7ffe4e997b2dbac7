//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file writes /etc/resolv.conf and makes Docker's name server address work in the container.

// dockerDNS is the address of Docker's embedded name server. Many nginx and HAProxy configurations hard-code it.
var dockerDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// forwardDNS redirects DNS queries for dockerDNS, and for the former name servers that the program may have stored, to server. own is the container's
// address.
//
// The kernel does the forwarding, because a forwarding process would conflict with a service that listens on port 53 itself. The equivalent commands are:
//
//	ip route add local 127.0.0.11 dev lo src OWN table local
//	nft add rule launcher dns ip daddr 127.0.0.11 th dport 53 dnat to SERVER
func forwardDNS(own, server netip.Addr, former []netip.Addr) error {
	// struct rtmsg: family, prefix lengths of destination and source, TOS, table, protocol, scope, type and flags.
	route := []byte{unix.AF_INET, 32, 0, 0, unix.RT_TABLE_LOCAL, unix.RTPROT_BOOT, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, 0, 0, 0, 0}
	err := sendNetlink(unix.NETLINK_ROUTE, netlinkMessage(unix.RTM_NEWROUTE, route, field(unix.RTA_DST, dockerDNS.AsSlice()),
		field(unix.RTA_OIF, nativeUint32(loopbackIndex)), field(unix.RTA_PREFSRC, own.AsSlice())))
	if err != nil {
		return err
	}

	var rules [][]byte
	for _, address := range append([]netip.Addr{dockerDNS}, former...) {
		if address.Is4() && address != server {
			rules = append(rules, slices.Concat(isQueryFor(address), dnatTo(server)))
		}
	}
	return dnsChain.setRules(rules...)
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

	var former []netip.Addr
	if s.DockerDNS {
		stored, _ := os.ReadFile(linuxserverResolverFile)
		former = append(slices.Clone(s.FormerDNS), storedNameServer(string(stored)))
	}
	err := forwardDNS(own, server, former)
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

// linuxserverResolverFile is where the nginx-based images of linuxserver.io store the name server's address at their first start.
const linuxserverResolverFile = "/config/nginx/resolver.conf"

// bridgeResolverPattern matches the content of that file if it was generated with an address that a stack's bridge gets by default.
var bridgeResolverPattern = regexp.MustCompile(`(?s)auto-generated.*\nresolver +(172\.(?:16|31)\.\d+\.1) +valid=30s;`)

// storedNameServer returns the bridge address in the content of linuxserverResolverFile, or the zero value if there is none. After a restore on another
// server, that file is the only record of the former bridge's address.
func storedNameServer(content string) netip.Addr {
	match := bridgeResolverPattern.FindStringSubmatch(content)
	if match == nil {
		return netip.Addr{}
	}
	address, _ := netip.ParseAddr(match[1])
	return address
}
