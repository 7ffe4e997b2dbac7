//go:build linux

package main

import (
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// dockerDNS is Docker's name server, which many configurations of nginx and HAProxy name.
var dockerDNS = netip.AddrFrom4([4]byte{127, 0, 0, 11})

// forwardDNS makes the kernel send what goes to dockerDNS, or to a former name server, to the real server. A process of ours could not do that
// beside a service that listens on port 53 itself. It does what these commands would:
//
//	ip route add local 127.0.0.11 dev lo src OWN table local
//	nft add rule launcher dns ip daddr 127.0.0.11 th dport 53 dnat to SERVER
func forwardDNS(own, server netip.Addr, former []netip.Addr) error {
	route := []byte{unix.AF_INET, 32, 0, 0, unix.RT_TABLE_LOCAL, unix.RTPROT_BOOT, unix.RT_SCOPE_HOST, unix.RTN_LOCAL, 0, 0, 0, 0}
	err := send(unix.NETLINK_ROUTE, message(unix.RTM_NEWROUTE, route, field(unix.RTA_DST, dockerDNS.AsSlice()),
		field(unix.RTA_OIF, native(loopback)), field(unix.RTA_PREFSRC, own.AsSlice())))
	if err != nil {
		return err
	}

	var rules [][]byte
	for _, address := range append([]netip.Addr{dockerDNS}, former...) {
		if address.Is4() && address != server {
			rules = append(rules, slices.Concat(destination, equals(address.AsSlice()), destinationPort, equals(portBytes(53)), translateTo(server)))
		}
	}
	return chain{"dns", "nat", unix.NF_INET_LOCAL_OUT}.set(rules...)
}

// writeResolver writes /etc/resolv.conf. With Settings.DockerDNS, it names dockerDNS instead of the bridge, because programs store that address,
// and that of the bridge changes with the networks of the service.
func writeResolver(s launcher.Settings, own netip.Addr) {
	file, _ := os.ReadFile("/etc/resolv.conf")
	resolver := withOnly(s.Bridge, string(file))
	server := nameServer(resolver)
	if !server.IsValid() || own.IsLoopback() { // Incus has yet to complete its own file
		return
	}

	var former []netip.Addr
	if s.DockerDNS {
		stored, _ := os.ReadFile(linuxserverResolver)
		former = append(slices.Clone(s.FormerDNS), storedNameServer(string(stored)))
	}
	err := forwardDNS(own, server, former)
	note("answer at "+dockerDNS.String(), err)

	if s.DockerDNS && err == nil {
		resolver = withDockerDNS(resolver, server)
	}
	note("write /etc/resolv.conf", cover("/etc/resolv.conf", resolver))
}

func withDockerDNS(resolver string, server netip.Addr) string {
	lines := strings.Split(withOnly(server.String(), resolver), "\n")
	if at := slices.Index(lines, "nameserver "+server.String()); at >= 0 {
		lines[at] = "nameserver " + dockerDNS.String()
	}
	return strings.Join(lines, "\n")
}

// linuxserverResolver is the file into which the images of linuxserver.io with nginx copy the name server at their first start.
const linuxserverResolver = "/config/nginx/resolver.conf"

// bridgeResolver matches such a file if it has the address that a stack's bridge gets by default.
var bridgeResolver = regexp.MustCompile(`(?s)auto-generated.*\nresolver +(172\.(?:16|31)\.\d+\.1) +valid=30s;`)

// storedNameServer returns the address of a bridge in linuxserverResolver; an invalid one if it has none. After a restore on another server, only
// that file still knows the former bridge.
func storedNameServer(file string) netip.Addr {
	match := bridgeResolver.FindStringSubmatch(file)
	if match == nil {
		return netip.Addr{}
	}
	address, _ := netip.ParseAddr(match[1])
	return address
}
