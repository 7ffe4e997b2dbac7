package inventory

import (
	"context"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// SilentBridge returns the bridge whose DHCP server has given no address to a running container image. It is empty if the instance has an
// address, or may have none: then the bridge has no DHCP, or the client may not read it. A system image has a DHCP client of its own.
func (r Reader) SilentBridge(ctx context.Context, i *Instance) string {
	if !i.Running() || i.IPv4 != "" || len(i.NICs) == 0 || !i.IsContainerImage() {
		return ""
	}
	for _, name := range sortedKeys(i.Devices) {
		nic := i.Devices[name]
		if !asksForAddress(nic) {
			continue
		}
		network, err := r.Incus.GetNetwork(ctx, nic["network"])
		if err != nil || network.Type != "bridge" || isOff(network.Config["ipv4.dhcp"]) {
			continue
		}
		if _, err := netip.ParsePrefix(network.Config["ipv4.address"]); err == nil {
			return network.Name
		}
	}
	return ""
}

func asksForAddress(nic map[string]string) bool {
	unplugged := slices.ContainsFunc([]string{nic["attached"], nic["connected"]}, isOff)
	return nic["type"] == "nic" && nic["network"] != "" && nic["ipv4.address"] != "none" && !unplugged
}

// isOff reports whether a key that is true by default is false.
func isOff(value string) bool { return value != "" && !app.IsTrue(value) }

// readLeases sets Instance.Unaddressed.
func (r Reader) readLeases(ctx context.Context, a App) {
	for _, replica := range a.Replicas {
		if i := replica.Active; i != nil {
			i.Unaddressed = r.SilentBridge(ctx, i) != ""
		}
	}
}

// FixedAddress returns the address that the device eth0 asks for; an invalid one if DHCP chooses.
func FixedAddress(devices map[string]map[string]string) netip.Addr {
	address, _ := netip.ParseAddr(devices["eth0"]["ipv4.address"])
	return address
}

// WithAddress returns devices whose eth0 has a fixed address that is no part of the configuration, and so no drift.
func WithAddress(devices map[string]map[string]string, address netip.Addr) map[string]map[string]string {
	devices = maps.Clone(devices)
	devices["eth0"] = app.Adapted(app.AsWritten(devices["eth0"]), map[string]string{"ipv4.address": address.String()})
	return devices
}

// MissedAddress returns the address of WithAddress if the instance has got another one in its place.
func (i *Instance) MissedAddress() netip.Addr {
	given, have := FixedAddress(i.Devices), i.NICs["eth0"].Addresses
	hasAny := slices.ContainsFunc(have, func(a incus.InstanceStateAddress) bool { return a.Family == "inet" })
	hasGiven := slices.ContainsFunc(have, func(a incus.InstanceStateAddress) bool { return a.Address == given.String() })
	if !hasAny || hasGiven || app.AsWritten(i.Devices["eth0"])["ipv4.address"] != "" {
		return netip.Addr{}
	}
	return given
}
