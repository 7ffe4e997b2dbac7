package preflight

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/fleet"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/site"
)

// hardwareProblems returns a problem for each GPU, PCI device, USB device and network interface that a new instance needs and its host lacks. If the
// server doesn't describe its hardware, the check is skipped, and missing hardware is reported only when the instance starts.
func (c PlannedChange) hardwareProblems(ctx context.Context, planned []plannedInstance) []inventory.Problem {
	var all []inventory.Problem
	server, rules := c.Incus, c.Site.Rules
	// Incus shows the interfaces of the host only to unrestricted projects that use the default project's networks.
	seesHostInterfaces := !rules.Restricted() && (rules.Name == "default" || !app.IsTrue(rules.Config["features.networks"]))
	hardware := map[string]*incus.Resources{} // cache, keyed by node

	for _, inst := range planned {
		if c.Site.Mode == fleet.Cluster && inst.node == "" {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(inst.Devices)) {
			device := inst.Devices[name]

			// A physical NIC can't be checked, because it disappears from the host while the old instance uses it. Nor can the interfaces
			// of a cluster node, because Incus shows those of whichever node handles the request.
			parent := device["parent"]
			sharesHostInterface := device["type"] == "nic" && parent != "" && device["nictype"] != "physical"
			if sharesHostInterface && inst.node == "" && seesHostInterfaces {
				if err := server.CheckNetworkInterface(ctx, parent); errors.Is(err, incus.ErrNotFound) {
					err = fmt.Errorf("network interface %q of device %q does not exist on the host", parent, name)
					all = append(all, inventory.Problem{Missing: true, Err: err})
				}
			}

			if !needsHardware(device) {
				continue
			}
			if _, read := hardware[inst.node]; !read {
				hardware[inst.node], _ = server.UseTarget(inst.node).GetResources(ctx)
			}
			if resources := hardware[inst.node]; resources != nil && !hasHardware(resources, device) {
				all = append(all, inventory.Problem{Err: fmt.Errorf("%s has no hardware that matches the %s device %q, so the new instance can't start. "+
					"Plug it in, or remove the device from the configuration", site.HostText(inst.node), device["type"], name)})
			}
		}
	}
	return all
}

// needsHardware reports whether Incus refuses to start an instance if the hardware of a device is missing.
func needsHardware(device map[string]string) bool {
	return device["type"] == "gpu" || device["type"] == "pci" || (device["type"] == "usb" && app.IsTrue(device["required"]))
}

// hasHardware reports whether a host has hardware that matches all IDs and addresses that the device specifies.
func hasHardware(resources *incus.Resources, device map[string]string) bool {
	list := map[string][]incus.Hardware{"gpu": resources.GPU.Cards, "pci": resources.PCI.Devices, "usb": resources.USB.Devices}[device["type"]]
	return slices.ContainsFunc(list, func(h incus.Hardware) bool {
		// Compare suffixes, because a configured PCI address may lack its domain, as in "01:00.0". An unset key matches anything.
		for key, value := range map[string]string{"vendorid": h.VendorID, "productid": h.ProductID, "pci": h.PCIAddress, "address": h.PCIAddress} {
			if !strings.HasSuffix(strings.ToLower(value), strings.ToLower(device[key])) {
				return false
			}
		}
		return true
	})
}
