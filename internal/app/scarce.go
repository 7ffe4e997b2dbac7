package app

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sort"
	"strings"
)

// ExclusiveResource is an exclusive resource: only one instance can use it at a time, so the old and the new instance can't overlap.
type ExclusiveResource struct {
	Device string // name of the device
	What   string // description, such as "static address 192.168.1.20"
}

// String returns a description such as "static address 192.168.1.20 (device eth0)".
func (s ExclusiveResource) String() string { return fmt.Sprintf("%s (device %s)", s.What, s.Device) }

// holders are device types whose hardware only one instance can use (Incus manual, reference "devices").
var holders = []string{"gpu", "pci", "usb", "unix-char", "unix-block", "unix-hotplug", "infiniband", "tpm"}

// ExclusiveResources returns the exclusive resources in devices, sorted by device name. They include writable disks: the server lets several
// instances write to them, but that can corrupt the data.
func ExclusiveResources(devices map[string]map[string]string) []ExclusiveResource {
	var all []ExclusiveResource
	for _, name := range sortedKeys(devices) {
		device := devices[name]
		hold := func(format string, args ...any) {
			all = append(all, ExclusiveResource{Device: name, What: fmt.Sprintf(format, args...)})
		}
		switch kind := device["type"]; {
		case kind == "nic":
			for _, key := range addressKeys {
				if value := device[key]; fixedAddress(value) {
					hold("%s %s", addressWords[key], value)
				}
			}
			if nictype := device["nictype"]; nictype == "physical" || nictype == "sriov" {
				hold("network card %s", device["parent"])
			}
		case kind == "proxy" && device["bind"] != "instance" && device["bind"] != "container":
			hold("host port %s", device["listen"])
		case kind == "disk":
			if what := writableDisk(device); what != "" {
				hold("%s", what)
			}
		case slices.Contains(holders, kind):
			hold("%s device", kind)
		}
	}
	return all
}

// addressKeys are the NIC settings that must be unique, even among stopped instances.
var addressKeys = []string{"hwaddr", "ipv4.address", "ipv6.address"}

var addressWords = map[string]string{"hwaddr": "fixed MAC", "ipv4.address": "static address", "ipv6.address": "static address"}

func fixedAddress(value string) bool { return value != "" && value != "none" && value != "auto" }

// WithoutAddresses returns a copy of devices with all fixed IP and MAC addresses removed, and reports whether it removed any.
func WithoutAddresses(devices map[string]map[string]string) (map[string]map[string]string, bool) {
	free, any := map[string]map[string]string{}, false
	for name, device := range devices {
		free[name] = map[string]string{}
		for key, value := range device {
			if device["type"] == "nic" && slices.Contains(addressKeys, key) && fixedAddress(value) {
				any = true
				continue
			}
			free[name][key] = value
		}
		// Incus refuses to start a NIC with a gateway but without its static address.
		if strings.Contains(device["ipv4.address"], "/") && device["ipv4.gateway"] != "none" {
			delete(free[name], "ipv4.gateway")
		}
	}
	return free, any
}

// CanonicalDevice returns a device with normalized addresses, for comparisons.
func CanonicalDevice(device map[string]string) map[string]string {
	canonical := maps.Clone(device)
	for _, key := range addressKeys {
		if ip, err := netip.ParseAddr(device[key]); err == nil && key != "hwaddr" {
			canonical[key] = ip.String()
		}
		if mac, err := net.ParseMAC(device[key]); err == nil && key == "hwaddr" {
			canonical[key] = mac.String()
		}
	}
	return canonical
}

func sortedKeys(devices map[string]map[string]string) []string {
	names := make([]string, 0, len(devices))
	for name := range devices {
		names = append(names, name)
	}
	sort.Strings(names)
	return names
}

// CanonicalAddress formats an IP address as Incus does.
func CanonicalAddress(address string) string {
	if ip, err := netip.ParseAddr(address); err == nil {
		return ip.Unmap().String()
	}
	return address
}
