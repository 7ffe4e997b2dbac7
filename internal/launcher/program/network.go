//go:build linux

package main

import (
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/launcher"
)

// prepareNetwork writes the files with names. Incus has waited for DHCP, but starts the container after five seconds without an answer.
func prepareNetwork(s launcher.Settings) error {
	name, _ := os.Hostname()
	own := ownAddress()
	err := cover("/etc/hosts", hosts(name, own, s.Hosts))
	if err != nil && len(s.Hosts) > 0 {
		return fmt.Errorf("could not write extra_hosts to /etc/hosts: %w", err)
	}
	note("write /etc/hosts", err)
	note("write /etc/hostname", cover("/etc/hostname", name+"\n"))
	resolver, _ := os.ReadFile("/etc/resolv.conf")
	if server := nameServer(string(resolver)); server.IsValid() && !own.IsLoopback() { // otherwise Incus has yet to complete its own file
		note("write /etc/resolv.conf", cover("/etc/resolv.conf", string(resolver)))
		note("answer at "+dockerDNS.String(), forwardDNS(own, server))
	}
	return nil
}

// withoutNetwork is where the own name leads if the container has no address.
var withoutNetwork = netip.AddrFrom4([4]byte{127, 0, 1, 1})

func ownAddress() netip.Addr {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return withoutNetwork
	}
	defer unix.Close(fd) //nolint:errcheck // nothing was written
	request, _ := unix.NewIfreq("eth0")
	if unix.IoctlIfreq(fd, unix.SIOCGIFADDR, request) != nil {
		return withoutNetwork
	}
	address, err := request.Inet4Addr()
	if err != nil {
		return withoutNetwork
	}
	return netip.AddrFrom4([4]byte(address))
}

func hosts(name string, own netip.Addr, further []string) string {
	short, _, _ := strings.Cut(name, ".")
	lines := []string{
		"127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback",
		"fe00::0\tip6-localnet", "ff00::0\tip6-mcastprefix", "ff02::1\tip6-allnodes", "ff02::2\tip6-allrouters",
	}
	for _, line := range further {
		if line != withoutNetwork.String()+"\t"+name { // the hash of a service with a domain has this line
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n") + fmt.Sprintf("\n%s\t%s\n", own, strings.Join(slices.Compact([]string{name, short}), " "))
}

// nameServer returns the first IPv4 server of a resolv.conf.
func nameServer(resolver string) netip.Addr {
	for line := range strings.Lines(resolver) {
		if text, is := strings.CutPrefix(line, "nameserver"); is {
			if server, _ := netip.ParseAddr(strings.TrimSpace(text)); server.Is4() {
				return server
			}
		}
	}
	return netip.Addr{}
}
