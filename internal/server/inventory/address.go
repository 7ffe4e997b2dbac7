package inventory

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file deals with the IPv4 addresses of instances: it detects a failed DHCP request, and reads and sets fixed addresses.

// SilentBridge returns the name of the bridge whose DHCP server has failed to give a running instance an address. It returns "" if the instance has
// an address, if none of its bridges offers DHCP, or if the client may not read the bridge. Only instances from container images are checked, because
// a system image runs its own DHCP client. It also returns the bridge if the program has removed a static address, which a restart brings back.
func (r Reader) SilentBridge(ctx context.Context, i *Instance) string {
	if !i.Running() || i.IPv4 != "" || len(i.NICs) == 0 || !i.IsContainerImage() {
		return ""
	}

	for _, name := range sortedKeys(i.Devices) {
		nic := i.Devices[name]
		if !expectsAddress(nic) {
			continue
		}
		network, err := r.Incus.GetNetwork(ctx, app.NetworkOf(nic))
		if err != nil || network.Type != "bridge" || isOff(network.Config["ipv4.dhcp"]) {
			continue
		}
		if _, err := netip.ParsePrefix(network.Config["ipv4.address"]); err == nil {
			return network.Name
		}
	}
	return ""
}

// expectsAddress reports whether a device is a connected NIC on a managed network that has IPv4 enabled.
func expectsAddress(nic map[string]string) bool {
	unplugged := slices.ContainsFunc([]string{nic["attached"], nic["connected"]}, isOff)
	return nic["type"] == "nic" && app.NetworkOf(nic) != "" && nic["ipv4.address"] != "none" && !unplugged
}

// isOff reports whether a boolean setting that defaults to true is turned off.
func isOff(value string) bool { return value != "" && !app.IsTrue(value) }

// detectDHCPFailures marks the App's active instances that have received no address from DHCP.
func (r Reader) detectDHCPFailures(ctx context.Context, a App) {
	for _, replica := range a.Replicas {
		if i := replica.Active; i != nil {
			i.Unaddressed = r.SilentBridge(ctx, i) != ""
		}
	}
}

// FixedAddress returns the fixed IPv4 address of the device eth0, or the zero value if DHCP chooses the address.
func FixedAddress(devices map[string]map[string]string) netip.Addr {
	text, _, _ := strings.Cut(devices["eth0"]["ipv4.address"], "/")
	address, _ := netip.ParseAddr(text)
	return address
}

// HasStaticAddress reports whether Incus itself sets the address of eth0 when the container starts. Any other fixed address is a DHCP reservation.
func HasStaticAddress(devices map[string]map[string]string) bool {
	return strings.Contains(devices["eth0"]["ipv4.address"], "/")
}

// WithAddress returns a copy of devices in which eth0 has a fixed address. app.AdaptDevice marks the address as added by the provider, so that it
// doesn't count as drift from the configuration. app.DeviceAsWritten undoes such additions.
//
// The address is static if it is in the subnet of gateway, the server's address on the bridge. Otherwise it is a DHCP reservation, which Incus validates.
func WithAddress(devices map[string]map[string]string, address netip.Addr, gateway netip.Prefix) map[string]map[string]string {
	nic := devices["eth0"]
	changes := map[string]string{"ipv4.address": address.String()}
	if gateway.Contains(address) {
		changes["ipv4.address"] = netip.PrefixFrom(address, gateway.Bits()).String()
		changes["ipv4.gateway"] = cmp.Or(nic["ipv4.gateway"], gateway.Addr().String()) // "none" if the default route is on the LAN
	}

	devices = maps.Clone(devices)
	devices["eth0"] = app.AdaptDevice(nic, changes)
	return devices
}

// MissedAddress returns the address that WithAddress assigned to the instance if the instance has received a different one instead. Otherwise, it
// returns the zero value.
func (i *Instance) MissedAddress() netip.Addr {
	given, have := FixedAddress(i.Devices), i.NICs["eth0"].Addresses
	hasAny := slices.ContainsFunc(have, func(a incus.InstanceStateAddress) bool { return a.Family == "inet" })
	hasGiven := slices.ContainsFunc(have, func(a incus.InstanceStateAddress) bool { return a.Address == given.String() })
	isUserDefined := app.DeviceAsWritten(i.Devices["eth0"])["ipv4.address"] != ""
	if !hasAny || hasGiven || isUserDefined {
		return netip.Addr{}
	}
	return given
}

// AddressesOf returns the addresses from which an instance opens connections: those of its network devices, without a floating address. It returns only
// IPv4 addresses if there are any. Without the runtime state, it knows only a fixed address.
func AddressesOf(raw incus.Instance) []netip.Addr {
	if fixed := FixedAddress(raw.ExpandedDevices); fixed.IsValid() && !hasFurtherNIC(raw) {
		return []netip.Addr{fixed}
	}
	if raw.State == nil {
		return nil
	}

	var all []netip.Addr
	floating, _ := FloatingOf(raw.Config)
	for name, nic := range raw.State.Network {
		for _, a := range nic.Addresses {
			isOfDevice := nic.HostName != "" || raw.ExpandedDevices[name]["type"] == "nic"
			if address, err := netip.ParseAddr(a.Address); err == nil && isOfDevice && a.Scope == "global" && a.Address != floating {
				all = append(all, address)
			}
		}
	}
	if slices.ContainsFunc(all, netip.Addr.Is4) {
		all = slices.DeleteFunc(all, netip.Addr.Is6)
	}
	slices.SortFunc(all, netip.Addr.Compare)
	return all
}

func hasFurtherNIC(raw incus.Instance) bool {
	for name, device := range raw.ExpandedDevices {
		if name != "eth0" && device["type"] == "nic" {
			return true
		}
	}
	return false
}
