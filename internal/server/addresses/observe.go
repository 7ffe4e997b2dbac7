package addresses

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Observe returns the addresses of the network's pool that are configured on the given instances. It also records the instances on offline nodes,
// whose addresses are unknown.
func (a Allocations) Observe(instances []incus.Instance) InUse {
	inUse := InUse{Holders: map[netip.Addr]string{}, NodeOfOffline: map[string]string{}}
	pool := a.Subnet.Pool()
	for _, raw := range instances {
		if raw.Unreachable() {
			inUse.NodeOfOffline[raw.Name] = raw.Location
		}

		for _, device := range devicesOf(raw) {
			address, _ := netip.ParseAddr(device["ipv4.address"])
			isAttached := device["network"] == a.Network || device["parent"] == a.Network
			if isAttached && slices.Contains(pool, address) {
				inUse.Holders[address] = cmp.Or(raw.Config[app.KeyApp], raw.Name)
			}
		}
	}
	return inUse
}

// devicesOf returns the devices of an instance. For an old instance that an update has suspended (stopped, with its addresses released for the new
// instance), it includes the devices that a rollback would give back to it.
func devicesOf(raw incus.Instance) []map[string]string {
	suspension, _, _ := inventory.SuspensionOf(&raw) // if the record is unreadable, no rollback can use it either
	return slices.AppendSeq(slices.Collect(maps.Values(raw.ExpandedDevices)), maps.Values(suspension.Devices))
}
