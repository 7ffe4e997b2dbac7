package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file inspects the Incus proxy devices that publish an instance's ports on its node. A device either uses NAT, or is a relay: a device without
// NAT, for which Incus accepts the connections and opens its own to the instance. Relays serve ports on the node's loopback address.

// IsPortDevice reports whether a device is one that the provider added to publish ports.
func IsPortDevice(name string, device map[string]string) bool {
	return strings.HasPrefix(name, app.PortDevicePrefix) && device["type"] == "proxy"
}

// PortDevices returns the devices with which an instance publishes ports.
func (i *Instance) PortDevices() map[string]map[string]string {
	all := maps.Clone(i.Devices)
	maps.DeleteFunc(all, func(name string, device map[string]string) bool { return !IsPortDevice(name, device) })
	return all
}

// WithoutRelays returns a copy of an instance's devices without the relays.
func WithoutRelays(devices map[string]map[string]string) map[string]map[string]string {
	rest := maps.Clone(devices)
	maps.DeleteFunc(rest, func(name string, device map[string]string) bool {
		return IsPortDevice(name, device) && !app.IsTrue(device["nat"])
	})
	return rest
}

// HasPorts reports whether an instance has any device that publishes ports.
func (i *Instance) HasPorts() bool { return len(i.PortDevices()) > 0 }

// SharesPorts reports whether the instance's launcher (the provider's wrapper around a container's program) passes connections on to other replicas
// while the instance is not ready. Several such replicas on a node may have NAT devices for the same ports.
func (i *Instance) SharesPorts() bool {
	return len(launcher.ParseWatch(i.Config[launcher.WatchKey]).Ports) > 0
}

// hasOnlySharedPorts reports whether an instance shares its ports and has no relay, so that other replicas may publish the same ports.
func (i *Instance) hasOnlySharedPorts() bool {
	for _, device := range i.PortDevices() {
		if !app.IsTrue(device["nat"]) {
			return false
		}
	}
	return i.SharesPorts()
}

// RelayTarget returns the address to which a relay should connect. It prefers the instance's own address to 127.0.0.1, because a lot of software asks
// for no password if the client is 127.0.0.1. An instance that has no address, as during a restart, keeps its current target.
func (i *Instance) RelayTarget() string {
	currentTarget := ""
	for _, device := range i.PortDevices() {
		if _, target, _ := app.ProxyAddress(device["connect"]); !app.IsTrue(device["nat"]) && target.IsValid() && !target.IsLoopback() {
			currentTarget = target.String()
		}
	}
	return cmp.Or(i.IPv4, i.IPv6, currentTarget, "127.0.0.1")
}

// WithWrongPorts returns one active instance for each node on which the App's ports are not published correctly. That is the case if no replica
// publishes the ports listed in its tag, or if several replicas publish ports that they don't share.
func (a App) WithWrongPorts() []*Instance {
	nodes := map[string][]*Instance{}
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
			nodes[i.Node] = append(nodes[i.Node], i)
		}
	}

	var wrong []*Instance
	for _, all := range nodes {
		publishers := slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return !i.HasPorts() })
		exclusive := slices.DeleteFunc(slices.Clone(publishers), (*Instance).hasOnlySharedPorts)
		switch {
		case len(publishers) == 0 && all[0].Config[app.KeyPorts] != "": // ports are configured, but no replica has devices for them
			wrong = append(wrong, all[0])
		case len(exclusive) > 1, len(exclusive) == 1 && !exclusive[0].publishesItsPorts(): // several claim the ports, or the only one has wrong devices
			wrong = append(wrong, exclusive[0])
		case len(publishers) > 0 && !slices.ContainsFunc(publishers, (*Instance).publishesItsPorts): // all replicas have wrong devices
			wrong = append(wrong, publishers[0])
		}
	}
	return wrong
}

// publishesItsPorts reports whether an instance's devices publish exactly the ports in its tag app.KeyPorts, and its relays point to its address.
func (i *Instance) publishesItsPorts() bool {
	var listeners []app.Published // the ports that the devices actually publish
	for _, device := range i.PortDevices() {
		_, target, _ := app.ProxyAddress(device["connect"])
		if !app.IsTrue(device["nat"]) && len(i.Addresses()) > 0 && !slices.Contains(i.Addresses(), target.String()) {
			return false
		}
		listeners = append(listeners, app.Listeners(device)...)
	}

	ports := app.PortsOf(i.Config)
	serves := func(l, p app.Published) bool {
		return l.Overlaps(p) && l.Listen == p.Listen && l.Target == p.Target && l.Count == p.Count
	}

	// Every configured port needs its devices: a relay for loopback clients, and a NAT device for other clients.
	for _, p := range ports {
		hasDevice := func(isRelay bool) bool {
			return slices.ContainsFunc(listeners, func(l app.Published) bool {
				// A relay listens on loopback, or on all addresses (the zero Address). A NAT device does neither.
				belongsToRelay := l.Address.IsLoopback() || !l.Address.IsValid()
				return serves(l, p) && belongsToRelay == isRelay
			})
		}
		_, isOnLoopback := p.Loopback()
		needsRelay := isOnLoopback && !i.VM // only containers get relays
		needsNAT := !p.Address.IsLoopback()
		const relay, nat = true, false
		if (needsRelay && !hasDevice(relay)) || (needsNAT && !hasDevice(nat)) {
			return false
		}
	}

	// No device may publish a port that is not configured.
	return !slices.ContainsFunc(listeners, func(l app.Published) bool {
		return !slices.ContainsFunc(ports, func(p app.Published) bool { return serves(l, p) })
	})
}
