package rollout

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/project"
)

// hardwareProblems returns a problem for each GPU, PCI device, USB device and network card that a new instance needs and its host lacks.
// If the server doesn't describe its hardware, the start of the instance reports what is missing.
func hardwareProblems(ctx context.Context, server Incus, rules project.Rules, newcomers []newcomer) []inventory.Problem {
	var all []inventory.Problem
	info, err := server.GetServer(ctx)
	if err != nil {
		return nil
	}
	hardware := map[string]*incus.Resources{} // by node
	for _, n := range newcomers {
		if info.Environment.ServerClustered && n.node == "" {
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
					"Plug it in, or remove the device from the configuration", hostText(n.node), device["type"], name)})
			}
		}
	}
	return all
}

func hostText(node string) string {
	if node == "" {
		return "the host"
	}
	return "node " + node
}

// needsHardware reports whether Incus refuses to start an instance if the hardware of a device is missing.
func needsHardware(device map[string]string) bool {
	return device["type"] == "gpu" || device["type"] == "pci" || device["type"] == "usb" && app.IsTrue(device["required"])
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

// checkHostPaths returns an error if an old instance would be stopped for a new one that needs a missing device file or folder of its
// host. The old instance often needs the same path, and couldn't start again either.
func (r *run) checkHostPaths(ctx context.Context) error {
	if r.plan.Downtime == "" {
		return nil
	}
	newcomers, err := r.newcomers()
	if err != nil {
		return r.unchanged(nil, "check the devices of its instances", err)
	}
	for _, n := range newcomers {
		at := slices.IndexFunc(r.replicas, func(rep *replica) bool { return rep.Replica.Key == n.task.Replica.Key })
		if at < 0 || n.task.Action != plan.Replace || n.task.Candidate != nil {
			continue
		}
		node := r.replicas[at].node
		if r.server.node != "" {
			node = ""
		}
		if name, path := r.instances.MissingHostPath(ctx, node, n.Config, n.Devices); name != "" {
			f := r.unchanged(inventory.ErrRefused, "start the rollout",
				fmt.Errorf("device %q needs %s, which does not exist on %s", name, path, hostText(node)))
			f.Advice = "Plug in the device or create the folder, and apply again. To start without it, set required = \"false\" on the device."
			return f
		}
		optional, err := r.instances.ExcuseMissingPaths(ctx, node, n.task.Current, n.Config, n.Devices)
		if err != nil {
			return r.stopped("prepare "+n.task.Current.Name+" for a rollback", n.task.Current.Name, err)
		}
		for _, name := range optional {
			r.warn("Device is missing", "the path of device %q does not exist on %s. The provider has made the device optional in the old instance %s, "+
				"so that a rollback can start it.", name, hostText(node), n.task.Current.Name)
		}
	}
	return nil
}
