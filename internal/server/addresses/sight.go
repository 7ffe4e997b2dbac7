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

// Observe returns the addresses of the pool that some instances have.
func (l Allocations) Observe(instances []incus.Instance) InUse {
	seen := InUse{Holders: map[netip.Addr]string{}, Hidden: map[string]string{}}
	pool := l.Subnet.Pool()
	for _, raw := range instances {
		if raw.Unreachable() {
			seen.Hidden[raw.Name] = raw.Location
		}

		for _, device := range devicesOf(raw) {
			address, _ := netip.ParseAddr(device["ipv4.address"])
			isAttached := device["network"] == l.Network || device["parent"] == l.Network
			if isAttached && slices.Contains(pool, address) {
				seen.Holders[address] = cmp.Or(raw.Config[app.KeyApp], raw.Name)
			}
		}
	}
	return seen
}

// devicesOf also returns the devices that a suspended instance gets back in a rollback.
func devicesOf(raw incus.Instance) []map[string]string {
	held, _, _ := inventory.SuspensionOf(&raw) // no rollback uses a tag that can't be read
	return slices.AppendSeq(slices.Collect(maps.Values(raw.ExpandedDevices)), maps.Values(held.Devices))
}
