package project

import (
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// Instance is an instance that would be created, with the settings of its profiles.
type Instance struct {
	VM      bool
	Config  map[string]string
	Devices map[string]map[string]string
}

// lowLevel lists the low-level keys of containers (false) and of virtual machines (true).
var lowLevel = map[bool][]string{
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
	for _, key := range lowLevel[i.VM] {
		if _, set := i.Config[key]; set && r.blocks(LowLevelKey(i.VM)) {
			all = append(all, r.forbid("the setting "+key, LowLevelKey(i.VM)))
		}
	}
	for _, one := range [][2]string{{"security.nesting", "restricted.containers.nesting"}, {"security.privileged", "restricted.containers.privilege"}} {
		if !i.VM && app.IsTrue(i.Config[one[0]]) && r.blocks(one[1]) {
			all = append(all, r.forbid("the setting "+one[0], one[1]))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(i.Devices)) {
		all = append(all, r.checkDevice(name, i.Devices[name]))
	}
	return slices.DeleteFunc(all, func(err error) bool { return err == nil })
}

func (r Rules) checkDevice(name string, device map[string]string) error {
	kind := device["type"]
	what, key := fmt.Sprintf("the %s device %q", kind, name), "restricted.devices."+kind
	switch allowed := r.value(key, "managed"); {
	case slices.Contains(blockedDevices, kind) && r.blocks(key), kind == "nic" && (allowed == "block" || (allowed == "managed" && device["network"] == "")):
		return r.forbid(what, key)
	case kind == "nic" && device["network"] != "" && !r.lists("restricted.networks.access", device["network"]):
		return r.forbid(fmt.Sprintf("network %q", device["network"]), "restricted.networks.access")
	case kind != "disk", device["source"] == "cloud-init:config", device["source"] == "agent:config":
		return nil
	case device["path"] != "/" && (allowed == "block" || (allowed == "managed" && device["pool"] == "")):
		return r.forbid(what, key)
	case device["pool"] != "":
		return r.CheckPool(device["pool"])
	}
	folders := r.list(key + ".paths")
	contains := func(folder string) bool {
		return app.Within(device["source"], folder)
	}
	if folders != nil && !slices.ContainsFunc(folders, contains) {
		return r.forbid(what, key+".paths")
	}
	return nil
}
