package project

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Instance describes an instance that a plan would create. Config and Devices include the settings of its profiles.
type Instance struct {
	VM      bool
	Config  map[string]string
	Devices map[string]map[string]string
}

// lowLevelKeys lists the settings that a restricted project treats as low-level, keyed by whether the instance is a virtual machine.
var lowLevelKeys = map[bool][]string{
	false: {
		"boot.host_shutdown_timeout", "limits.memory.swap", "linux.kernel_modules", "raw.apparmor", "raw.lxc", "raw.seccomp",
		"security.guestapi.images", "security.idmap.base", "security.idmap.size",
	},
	true: {"boot.host_shutdown_timeout", "limits.memory.hugepages", "raw.qemu"},
}

// blockedDevices are the device types that a restricted project blocks by default.
var blockedDevices = []string{"gpu", "infiniband", "pci", "proxy", "unix-block", "unix-char", "unix-hotplug", "usb"}

// CheckInstance returns an error for each setting and device that the project forbids.
func (r Rules) CheckInstance(i Instance) []error {
	if !r.Restricted() {
		return nil
	}

	var all []error
	for _, key := range lowLevelKeys[i.VM] {
		if _, set := i.Config[key]; set && r.blocks(LowLevelKey(i.VM)) {
			all = append(all, r.forbiddenError("the setting "+key, LowLevelKey(i.VM)))
		}
	}
	for _, pair := range [][2]string{{"security.nesting", "restricted.containers.nesting"}, {"security.privileged", "restricted.containers.privilege"}} {
		setting, restriction := pair[0], pair[1]
		if !i.VM && app.IsTrue(i.Config[setting]) && r.blocks(restriction) {
			all = append(all, r.forbiddenError("the setting "+setting, restriction))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(i.Devices)) {
		all = append(all, r.checkDevice(name, i.Devices[name]))
	}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

// checkDevice returns an error if the project forbids a device.
func (r Rules) checkDevice(name string, device map[string]string) error {
	kind := device["type"]
	what, key := fmt.Sprintf("the %s device %q", kind, name), "restricted.devices."+kind

	// For NICs and disks, the policy "managed" only allows devices that use a managed network or a storage pool.
	policy := r.value(key, "managed")
	isBlockedNIC := kind == "nic" && (policy == "block" || (policy == "managed" && device["network"] == ""))
	switch {
	case slices.Contains(blockedDevices, kind) && r.blocks(key), isBlockedNIC:
		return r.forbiddenError(what, key)
	case kind == "nic" && device["network"] != "" && !r.allows("restricted.networks.access", device["network"]):
		return r.forbiddenError(fmt.Sprintf("network %q", device["network"]), "restricted.networks.access")
	case kind != "disk", device["source"] == "cloud-init:config", device["source"] == "agent:config":
		return nil
	case device["path"] != "/" && (policy == "block" || (policy == "managed" && device["pool"] == "")):
		return r.forbiddenError(what, key)
	case device["pool"] != "":
		return r.CheckPool(device["pool"])
	}

	// The remaining case is a disk that mounts a path of the host.
	folders := r.allowList(key + ".paths")
	contains := func(folder string) bool {
		return app.Within(device["source"], folder)
	}
	if folders != nil && !slices.ContainsFunc(folders, contains) {
		return r.forbiddenError(what, key+".paths")
	}
	return nil
}
