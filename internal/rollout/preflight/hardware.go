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

// hardwareProblems returns a problem for each GPU, PCI device, USB device and network card that a new instance needs and its host lacks.
// If the server doesn't describe its hardware, the start of the instance reports what is missing.
func (c PlannedChange) hardwareProblems(ctx context.Context, newcomers []newcomer) []inventory.Problem {
	var all []inventory.Problem
	server, rules := c.Incus, c.Site.Rules
	hardware := map[string]*incus.Resources{} // by node
	for _, n := range newcomers {
		if c.Site.Mode == fleet.Cluster && n.node == "" {
			continue
		}
		for _, name := range slices.Sorted(maps.Keys(n.Devices)) {
			device := n.Devices[name]
			// Incus shows the interfaces of the host only to projects that use the default project's networks. In a cluster, it shows
			// those of the node that answers. A physical card is not on the host while the old instance has it.
			if parent := device["parent"]; device["type"] == "nic" && parent != "" && device["nictype"] != "physical" && n.node == "" &&
				!rules.Restricted() && (rules.Name == "default" || !app.IsTrue(rules.Config["features.networks"])) {
				if err := server.CheckNetworkInterface(ctx, parent); errors.Is(err, incus.ErrNotFound) {
					err = fmt.Errorf("network interface %q of device %q does not exist on the host", parent, name)
					all = append(all, inventory.Problem{Missing: true, Err: err})
				}
			}
			if !needsHardware(device) {
				continue
			}
			if _, read := hardware[n.node]; !read {
				hardware[n.node], _ = server.UseTarget(n.node).GetResources(ctx)
			}
			if has := hardware[n.node]; has != nil && !hasHardware(has, device) {
				all = append(all, inventory.Problem{Err: fmt.Errorf("%s has no hardware that matches the %s device %q, so the new instance can't start. "+
					"Plug it in, or remove the device from the configuration", site.HostText(n.node), device["type"], name)})
			}
		}
	}
	return all
}

// needsHardware reports whether Incus refuses to start an instance if the hardware of a device is missing.
func needsHardware(device map[string]string) bool {
	return device["type"] == "gpu" || device["type"] == "pci" || (device["type"] == "usb" && app.IsTrue(device["required"]))
}

func hasHardware(has *incus.Resources, device map[string]string) bool {
	list := map[string][]incus.Hardware{"gpu": has.GPU.Cards, "pci": has.PCI.Devices, "usb": has.USB.Devices}[device["type"]]
	return slices.ContainsFunc(list, func(h incus.Hardware) bool {
		// A PCI address may lack its domain, as in "01:00.0".
		for key, value := range map[string]string{"vendorid": h.VendorID, "productid": h.ProductID, "pci": h.PCIAddress, "address": h.PCIAddress} {
			if !strings.HasSuffix(strings.ToLower(value), strings.ToLower(device[key])) {
				return false
			}
		}
		return true
	})
}
