//go:build linux

package main

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// prepareNetwork returns when the program has its network.
func prepareNetwork(s launcher.Settings) error {
	if s.AwaitsAddress {
		awaitAddress()
	}
	if !s.Network.Special() {
		announceAddress("eth0")
		return writeNames(s)
	}
	_ = os.WriteFile(launcher.Waiting, []byte(launcher.WaitsForNetwork), 0o644)
	defer os.RemoveAll(launcher.Waiting)
	if _, err := net.InterfaceByName(launcher.LANDevice); err != nil { // as in a sandbox
		s.Network.LAN = nil
	}
	if s.Network.LAN != nil {
		if err := joinLAN(s); err != nil {
			return err
		}
	}
	if s.Network.Joins == "" { // otherwise it gets the files of the lender
		if err := writeNames(s); err != nil {
			return err
		}
	}
	return startCompanion(s.Network)
}

// awaitAddress waits for DHCP as long as Incus does since 7.0.2 and 7.3.
func awaitAddress() {
	if _, err := net.InterfaceByName("eth0"); err != nil {
		return
	}
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		resolver, _ := os.ReadFile("/etc/resolv.conf")
		if addressOf("eth0").IsValid() && routerOf("eth0").IsValid() && nameServer(string(resolver)).IsValid() {
			return
		}
	}
}

// writeNames writes the files with names. Incus has waited for DHCP, but starts the container after five seconds without an answer.
func writeNames(s launcher.Settings) error {
	name, _ := os.Hostname()
	own := cmp.Or(addressOf("eth0").Addr(), withoutNetwork)
	known := own
	if s.Network.LAN != nil {
		known = addressOf(launcher.LANDevice).Addr()
	}
	err := cover("/etc/hosts", hosts(name, known, s.Hosts))
	if err != nil && len(s.Hosts) > 0 {
		return fmt.Errorf("could not write extra_hosts to /etc/hosts: %w", err)
	}
	note("write /etc/hosts", err)
	note("write /etc/hostname", cover("/etc/hostname", name+"\n"))
	writeResolver(s, own)
	return nil
}

// withoutNetwork is where the own name leads if the container has no address.
var withoutNetwork = netip.AddrFrom4([4]byte{127, 0, 1, 1})

// addressOf returns the first IPv4 address of an interface; an invalid one if it has none.
func addressOf(name string) netip.Prefix {
	if all := addressesOf(name); len(all) > 0 {
		return all[0]
	}
	return netip.Prefix{}
}

func addressesOf(name string) (all []netip.Prefix) {
	link, err := net.InterfaceByName(name)
	if err != nil {
		return nil
	}
	addresses, _ := link.Addrs()
	for _, address := range addresses {
		if prefix, _ := netip.ParsePrefix(address.String()); prefix.Addr().Is4() {
			all = append(all, prefix)
		}
	}
	return all
}

// withOnly removes the other name servers from a resolv.conf that has a server. The router knows no services, and musl would ask both.
func withOnly(server, resolver string) string {
	own := "nameserver " + server
	lines := strings.Split(resolver, "\n")
	if !slices.Contains(lines, own) {
		return resolver
	}
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "nameserver") && line != own }), "\n")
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
