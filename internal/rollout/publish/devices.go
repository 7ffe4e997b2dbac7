package publish

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// devices holds proxy devices, keyed by name. A name includes a hash of the device's addresses, so a changed device has a new name and can be added
// before the old device is removed.
type devices map[string]map[string]string

// Values for the parameter nat of devices.add.
const (
	asNAT   = true
	asRelay = false
)

// add adds a proxy device that listens on the host, and forwards to connectAddress. listenPorts and targetPorts are comma-separated lists of ports
// or ranges.
func (d devices) add(nat bool, protocol string, listenAddress netip.Addr, listenPorts string, connectAddress, targetPorts string) {
	device := map[string]string{
		"type":    "proxy",
		"listen":  protocol + ":" + net.JoinHostPort(listenAddress.String(), listenPorts),
		"connect": protocol + ":" + net.JoinHostPort(connectAddress, targetPorts),
	}
	if nat {
		device["nat"] = "true"
	}

	first, _, _ := strings.Cut(listenPorts, ",")
	sum := sha256.Sum256([]byte(device["listen"] + " " + device["connect"]))
	d[fmt.Sprintf("%s%s-%s-%x", app.PortDevicePrefix, protocol, first, sum[:4])] = device
}

// filter returns the devices for which keep returns true.
func (d devices) filter(keep func(name string, device map[string]string) bool) devices {
	kept := maps.Clone(d)
	maps.DeleteFunc(kept, func(name string, device map[string]string) bool { return !keep(name, device) })
	return kept
}

// without returns the devices that other doesn't have.
func (d devices) without(other devices) devices {
	return d.filter(func(name string, device map[string]string) bool { return !maps.Equal(device, other[name]) })
}

// listeners returns the host addresses and ports on which the devices listen.
func (d devices) listeners() []app.Published {
	var all []app.Published
	for _, device := range d {
		all = append(all, app.Listeners(device)...)
	}
	return all
}

func anyDevice(string, map[string]string) bool { return true }

func isNAT(_ string, device map[string]string) bool { return app.IsTrue(device["nat"]) }

func isRelay(name string, device map[string]string) bool { return !isNAT(name, device) }

// overlap reports whether any port is in both lists.
func overlap(a, b []app.Published) bool {
	return slices.ContainsFunc(a, func(p app.Published) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

// relayKey groups the ports that one relay can serve together.
type relayKey struct {
	protocol string
	address  netip.Addr
}

// devicesOf returns the proxy devices that publish bindings for an instance. Relays connect to the address relayTarget.
//
// Each relay is a process that takes a second to start, so one relay gets all ports of an address. Each NAT device gets only one range, because
// Incus 7.0 mixes up the ports of some lists.
func devicesOf(backend Backend, bindings []app.Published, relayTarget string) devices {
	all := devices{}
	ports := map[relayKey][]string{}
	targets := map[relayKey][]string{}
	for _, b := range bindings {
		switch key := (relayKey{b.Protocol, b.Address}); {
		case b.Address.IsLoopback(), backend.IsService && b.Address.Is6(): // no NAT on loopback, and no IPv6 on the bridge of a stack's service
			ports[key], targets[key] = append(ports[key], b.ListenText()), append(targets[key], b.TargetText())
		case b.Address.Is4(): // with a wildcard address as the target, Incus finds the instance's address itself
			all.add(asNAT, b.Protocol, b.Address, b.ListenText(), "0.0.0.0", b.TargetText())
		default:
			all.add(asNAT, b.Protocol, b.Address, b.ListenText(), "::", b.TargetText())
		}
	}

	for key := range ports {
		all.add(asRelay, key.protocol, key.address, strings.Join(ports[key], ","), relayTarget, strings.Join(targets[key], ","))
	}
	return all
}

// canProbe reports whether a probe device (see probesOf) can test that the ports of p are free. A probe is a relay, which works only for a
// container, and opens one socket for each port, so a large range can't be probed. DHCP ports are never probed.
func canProbe(p app.Published, isVM bool) bool {
	return !isVM && p.Count <= app.MaxRelayed && !p.HasDHCP()
}

// probesOf returns probe devices, which test whether the ports in bindings are free on the host. A probe is a relay with a dummy target, and fails
// to start if a process already listens on its port. A NAT device would take over such a port without any error.
//
// relays lists the ports on which the App's own relays listen, which can't be probed. If such a relay conflicts with the probe of a wildcard
// address, each of hostAddresses is probed instead.
func probesOf(bindings, relays []app.Published, hostAddresses []incus.HostAddress) devices {
	// Skip the addresses of stack bridges, because another apply may delete its bridge at any time.
	hostAddresses = slices.DeleteFunc(slices.Clone(hostAddresses), func(a incus.HostAddress) bool { return a.Managed && app.BridgeRange.Contains(a.Address) })

	ports := map[relayKey][]string{}
	// addProbe returns false, and adds nothing, if one of the App's relays is in the way.
	addProbe := func(protocol string, address netip.Addr, port int) (possible bool) {
		at := relayKey{protocol, address}
		text := fmt.Sprint(port)
		p := app.Published{Protocol: protocol, Listen: port, Count: 1}
		if !address.IsUnspecified() { // a wildcard socket conflicts with all others, of both IP versions, which p expresses by having no address
			p.Address = address
		}
		if slices.ContainsFunc(relays, p.Overlaps) {
			return false
		}
		if !slices.Contains(ports[at], text) {
			ports[at] = append(ports[at], text)
		}
		return true
	}

	for _, b := range bindings {
		for port := b.Listen; port < b.Listen+b.Count; port++ {
			onAllAddresses := slices.ContainsFunc(bindings, func(other app.Published) bool { return other.IsWildcard() && other.Has(b.Protocol, port) })
			if !onAllAddresses {
				addProbe(b.Protocol, b.Address, port)
			} else if !addProbe(b.Protocol, netip.IPv4Unspecified(), port) {
				for _, a := range hostAddresses {
					addProbe(b.Protocol, a.Address, port)
				}
			}
		}
	}

	all := devices{}
	for at, list := range ports {
		all.add(asRelay, at.protocol, at.address, strings.Join(list, ","), "127.0.0.1", "1") // the dummy target
	}
	return all
}
