package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// IsPortDevice reports whether the provider has added a device to publish ports.
func IsPortDevice(name string, device map[string]string) bool {
	return strings.HasPrefix(name, app.PortDevicePrefix) && device["type"] == "proxy"
}

// PortDevices returns the devices with which an instance publishes ports.
func (i *Instance) PortDevices() map[string]map[string]string {
	all := maps.Clone(i.Devices)
	maps.DeleteFunc(all, func(name string, device map[string]string) bool { return !IsPortDevice(name, device) })
	return all
}

// WithoutRelays returns the devices of an instance, except those that publish ports without NAT.
func WithoutRelays(devices map[string]map[string]string) map[string]map[string]string {
	rest := maps.Clone(devices)
	maps.DeleteFunc(rest, func(name string, device map[string]string) bool {
		return IsPortDevice(name, device) && !app.IsTrue(device["nat"])
	})
	return rest
}

// HasPorts reports whether ports of its node route to an instance while it runs.
func (i *Instance) HasPorts() bool { return len(i.PortDevices()) > 0 }

// SharesPorts reports whether the launcher of an instance hands connections over while it is not ready. It may then have NAT beside other replicas.
func (i *Instance) SharesPorts() bool {
	return len(launcher.ParseWatch(i.Config[launcher.WatchKey]).Ports) > 0
}

// onlyShares reports whether an instance has no other devices than a replica that shares its ports.
func (i *Instance) onlyShares() bool {
	for _, device := range i.PortDevices() {
		if !app.IsTrue(device["nat"]) {
			return false
		}
	}
	return i.SharesPorts()
}

// RelayTarget returns the address to which Incus connects for the clients of a loopback port. It is the instance's own address, because
// much software asks for no password if the client is 127.0.0.1. An instance that has no address, as during a restart, keeps its target.
func (i *Instance) RelayTarget() string {
	present := ""
	for _, device := range i.PortDevices() {
		if _, target, _ := app.ProxyAddress(device["connect"]); !app.IsTrue(device["nat"]) && target.IsValid() && !target.IsLoopback() {
			present = target.String()
		}
	}
	return cmp.Or(i.IPv4, i.IPv6, present, "127.0.0.1")
}

// WithWrongPorts returns an active instance of each node whose ports don't route to one replica as its tags say, or also route to one that
// doesn't share them.
func (a App) WithWrongPorts() []*Instance {
	nodes := map[string][]*Instance{}
	for _, key := range a.Keys() {
		if i := a.Replicas[key].Active; i != nil && !i.Unreachable() {
			nodes[i.Node] = append(nodes[i.Node], i)
		}
	}
	var wrong []*Instance
	for _, all := range nodes {
		holders := slices.DeleteFunc(slices.Clone(all), func(i *Instance) bool { return !i.HasPorts() })
		sole := slices.DeleteFunc(slices.Clone(holders), (*Instance).onlyShares)
		switch {
		case len(holders) == 0 && all[0].Config[app.KeyPorts] != "":
			wrong = append(wrong, all[0])
		case len(sole) > 1, len(sole) == 1 && !sole[0].publishesItsPorts():
			wrong = append(wrong, sole[0])
		case len(holders) > 0 && !slices.ContainsFunc(holders, (*Instance).publishesItsPorts):
			wrong = append(wrong, holders[0])
		}
	}
	return wrong
}

// publishesItsPorts reports whether the devices of an instance publish the ports in its tag, and no others.
func (i *Instance) publishesItsPorts() bool {
	var listeners []app.Published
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
	for _, p := range ports {
		has := func(onLoopback bool) bool {
			return slices.ContainsFunc(listeners, func(l app.Published) bool {
				return serves(l, p) && (l.Address.IsLoopback() || !l.Address.IsValid()) == onLoopback // only a relay has all addresses
			})
		}
		if _, relayed := p.Loopback(); (relayed && !i.VM && !has(true)) || (!p.Address.IsLoopback() && !has(false)) {
			return false
		}
	}
	return !slices.ContainsFunc(listeners, func(l app.Published) bool {
		return !slices.ContainsFunc(ports, func(p app.Published) bool { return serves(l, p) })
	})
}
