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

// devices are proxy devices by name. The name follows from the content, so a changed device is another one, and can be added first.
type devices map[string]map[string]string

func (d devices) add(nat bool, protocol string, listen netip.Addr, ports string, connect, targets string) {
	device := map[string]string{
		"type":    "proxy",
		"listen":  protocol + ":" + net.JoinHostPort(listen.String(), ports),
		"connect": protocol + ":" + net.JoinHostPort(connect, targets),
	}
	if nat {
		device["nat"] = "true"
	}
	first, _, _ := strings.Cut(ports, ",")
	sum := sha256.Sum256([]byte(device["listen"] + " " + device["connect"]))
	d[fmt.Sprintf("%s%s-%s-%x", app.PortDevicePrefix, protocol, first, sum[:4])] = device
}

// only returns the devices for which keep is true.
func (d devices) only(keep func(name string, device map[string]string) bool) devices {
	kept := maps.Clone(d)
	maps.DeleteFunc(kept, func(name string, device map[string]string) bool { return !keep(name, device) })
	return kept
}

// without returns the devices that other doesn't have.
func (d devices) without(other devices) devices {
	return d.only(func(name string, device map[string]string) bool { return !maps.Equal(device, other[name]) })
}

func (d devices) listeners() []app.Published {
	var all []app.Published
	for _, device := range d {
		all = append(all, app.Listeners(device)...)
	}
	return all
}

func isNAT(_ string, device map[string]string) bool { return app.IsTrue(device["nat"]) }

func isRelay(name string, device map[string]string) bool { return !isNAT(name, device) }

// overlap reports whether any port is in both lists.
func overlap(a, b []app.Published) bool {
	return slices.ContainsFunc(a, func(p app.Published) bool { return slices.ContainsFunc(b, p.Overlaps) })
}

// socket identifies the ports that one device can relay.
type socket struct {
	protocol string
	address  netip.Addr
}

// devicesOf returns the devices for bindings. Each relay is a process that takes a second to start, so it gets all ports of its address.
// NAT devices get one range each: Incus 7.0 mixes up the ports of some lists.
func devicesOf(to Backend, bindings []app.Published, relayTarget string) devices {
	all := devices{}
	ports := map[socket][]string{}
	targets := map[socket][]string{}
	for _, b := range bindings {
		switch at := (socket{b.Protocol, b.Address}); {
		case b.Address.IsLoopback(), to.Service && b.Address.Is6():
			ports[at], targets[at] = append(ports[at], b.ListenText()), append(targets[at], b.TargetText())
		case b.Address.Is4():
			all.add(true, b.Protocol, b.Address, b.ListenText(), "0.0.0.0", b.TargetText())
		default:
			all.add(true, b.Protocol, b.Address, b.ListenText(), "::", b.TargetText())
		}
	}
	for at := range ports {
		all.add(false, at.protocol, at.address, strings.Join(ports[at], ","), relayTarget, strings.Join(targets[at], ","))
	}
	return all
}

// canProbe reports whether a probe can tell that the ports of p are free.
func canProbe(p app.Published, vm bool) bool { return !vm && p.Count <= app.MaxRelayed && !p.HasDHCP() }

// probesOf returns devices that lead nowhere, and that start only if no process has their ports. NAT would take such a port silently.
// relays are the App's own sockets. Where one of them is in the way of a wildcard, the probes use the server's addresses instead.
func probesOf(bindings, relays []app.Published, server []incus.HostAddress) devices {
	// Another apply may delete the bridge of its stack at any time.
	server = slices.DeleteFunc(slices.Clone(server), func(a incus.HostAddress) bool { return a.Managed && app.BridgeRange.Contains(a.Address) })

	ports := map[socket][]string{}
	probe := func(protocol string, address netip.Addr, port int) (possible bool) {
		at := socket{protocol, address}
		text := fmt.Sprint(port)
		p := app.Published{Protocol: protocol, Listen: port, Count: 1}
		if !address.IsUnspecified() { // a wildcard socket conflicts with all others, of both IP versions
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
			if !slices.ContainsFunc(bindings, func(other app.Published) bool { return other.Wildcard() && other.Has(b.Protocol, port) }) {
				probe(b.Protocol, b.Address, port)
			} else if !probe(b.Protocol, netip.IPv4Unspecified(), port) {
				for _, a := range server {
					probe(b.Protocol, a.Address, port)
				}
			}
		}
	}
	all := devices{}
	for at, list := range ports {
		all.add(false, at.protocol, at.address, strings.Join(list, ","), "127.0.0.1", "1")
	}
	return all
}
