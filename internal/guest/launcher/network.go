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

// This file prepares the container's network before the program starts, and writes /etc/hosts and /etc/hostname as Docker would.

// prepareNetwork sets up the network, and blocks until the program can use it. eth0 is the interface on the Incus bridge. A service may have a second
// interface on the LAN, the user's local network.
func prepareNetwork(s launcher.Settings) error {
	if s.AwaitsAddress {
		awaitAddress()
	}
	awaitNameServer(s.NameServer)
	if !s.Network.NeedsSetup() { // the usual case: eth0 is all that the service needs
		announceAddress("eth0")
		return writeNameFiles(s)
	}

	// The file only tells why the program has not started yet, so the setup goes on if it can't be written.
	_ = os.WriteFile(launcher.WaitingFile, []byte(launcher.WaitsForNetwork), 0o644)
	defer os.RemoveAll(launcher.WaitingFile)

	if _, err := net.InterfaceByName(launcher.LANDevice); err != nil { // a sandbox copy of the service, for example, has no LAN interface
		s.Network.LAN = nil
	}
	if s.Network.LAN != nil {
		if err := joinLAN(s); err != nil {
			return err
		}
	}
	if s.Network.JoinedInstance == "" { // a service that joins another service's network gets that service's files instead
		if err := writeNameFiles(s); err != nil {
			return err
		}
	}
	return startNetworkHelper(s.Network)
}

// awaitAddress waits up to five seconds for DHCP to provide an address, a router and a name server. It does for older releases of Incus what 7.0.2, 7.3 and
// later ones do themselves before they start the launcher.
func awaitAddress() {
	if _, err := net.InterfaceByName("eth0"); err != nil {
		return
	}
	for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(20 * time.Millisecond) {
		resolver, _ := os.ReadFile("/etc/resolv.conf")
		if addressOf("eth0").IsValid() && defaultGateway("eth0").IsValid() && firstNameServer(string(resolver)).IsValid() {
			return
		}
	}
}

// writeNameFiles writes /etc/hosts, /etc/hostname and /etc/resolv.conf. The container may have no address yet, because Incus starts it after five seconds
// even if DHCP has not responded.
func writeNameFiles(s launcher.Settings) error {
	name, _ := os.Hostname()
	own := cmp.Or(addressOf("eth0").Addr(), fallbackAddress)
	hostnameAddress := own
	if s.Network.LAN != nil {
		hostnameAddress = addressOf(launcher.LANDevice).Addr()
	}

	err := mountContentOver("/etc/hosts", hostsFile(name, hostnameAddress, s.Hosts))
	if err != nil && len(s.Hosts) > 0 {
		return fmt.Errorf("could not write extra_hosts to /etc/hosts: %w", err)
	}
	warnOnError("write /etc/hosts", err)
	warnOnError("write /etc/hostname", mountContentOver("/etc/hostname", name+"\n"))
	return writeResolvConf(s, own)
}

// fallbackAddress is the address that the container's hostname resolves to if the container has no address.
var fallbackAddress = netip.AddrFrom4([4]byte{127, 0, 1, 1})

// addressOf returns the first IPv4 address of the named interface, or the zero value if it has none.
func addressOf(name string) netip.Prefix {
	if all := addressesOf(name); len(all) > 0 {
		return all[0]
	}
	return netip.Prefix{}
}

// addressesOf returns the IPv4 addresses of the named interface.
func addressesOf(name string) (all []netip.Prefix) {
	device, err := net.InterfaceByName(name)
	if err != nil {
		return nil
	}
	addresses, _ := device.Addrs()
	for _, address := range addresses {
		if prefix, _ := netip.ParsePrefix(address.String()); prefix.Addr().Is4() {
			all = append(all, prefix)
		}
	}
	return all
}

// withOnlyNameServer removes all name servers except server from the content of a resolv.conf. It changes nothing if server is not listed.
//
// On the LAN, the file may list the LAN's router besides the bridge's name server. The router can't resolve service names, and musl would query both.
func withOnlyNameServer(server, resolvConf string) string {
	own := "nameserver " + server
	lines := strings.Split(resolvConf, "\n")
	if !slices.Contains(lines, own) {
		return resolvConf
	}
	return strings.Join(slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, "nameserver") && line != own }), "\n")
}

// hostsFile returns the content of /etc/hosts: the standard entries, the extra lines, and an entry for the container's own name.
func hostsFile(name string, own netip.Addr, extraLines []string) string {
	short, _, _ := strings.Cut(name, ".")
	lines := []string{
		"127.0.0.1\tlocalhost", "::1\tlocalhost ip6-localhost ip6-loopback",
		"fe00::0\tip6-localnet", "ff00::0\tip6-mcastprefix", "ff02::1\tip6-allnodes", "ff02::2\tip6-allrouters",
	}
	for _, line := range extraLines {
		// Skip the line that maps the own name to fallbackAddress, because the entry below replaces it. The provider still puts that line into the
		// settings of a service with a domain name, because removing it would change the hash of these settings.
		if line != fallbackAddress.String()+"\t"+name {
			lines = append(lines, line)
		}
	}
	return strings.Join(lines, "\n") + fmt.Sprintf("\n%s\t%s\n", own, strings.Join(slices.Compact([]string{name, short}), " "))
}

// firstNameServer returns the first IPv4 name server in the content of a resolv.conf, or the zero value if there is none.
func firstNameServer(resolvConf string) netip.Addr {
	for line := range strings.Lines(resolvConf) {
		if text, is := strings.CutPrefix(line, "nameserver"); is {
			if server, _ := netip.ParseAddr(strings.TrimSpace(text)); server.Is4() {
				return server
			}
		}
	}
	return netip.Addr{}
}
