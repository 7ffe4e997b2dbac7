package incustest

import (
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// checkChanged validates an instance's new and changed devices: their volumes must exist and their addresses must be unused.
// Like Incus, it doesn't check the addresses of a new instance until the instance starts (see the function conflicts). The
// caller holds the lock.
func (s *Server) checkChanged(i *instance, before map[string]map[string]string, creating bool) error {
	_, devices := s.expand(i)
	if err := s.host.checkDisks(devices, before); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device, old := devices[name], before[name]
		if maps.Equal(device, old) {
			continue
		}
		doing := "add" // Incus removes and adds a device if it can't update it
		if device["type"] == "nic" && old != nil && maps.Equal(without(device, "ipv4.address"), without(old, "ipv4.address")) {
			doing = "update"
		}
		var wrong *failure
		switch {
		case isVolumeDevice(device):
			wrong = s.checkVolumeDevice(i, device)
		case device["type"] == "nic" && !creating:
			wrong = s.conflict(i, name)
		}
		if wrong != nil {
			return fail(wrong.code, fmt.Sprintf("Failed %s validation for device %q: %s", doing, name, wrong.text))
		}
	}
	return nil
}

// networkOf returns the network that a NIC names, or its parent if that stands for the bridge of a stack.
func networkOf(nic map[string]string) string {
	if nic["nictype"] == "bridged" && app.NetworkOf(nic) != "" {
		return nic["parent"]
	}
	return nic["network"]
}

func withoutPrefixLength(address string) string {
	address, _, _ = strings.Cut(address, "/")
	return address
}

func without(device map[string]string, key string) map[string]string {
	out := maps.Clone(device)
	delete(out, key)
	return out
}

// checkVolumeDevice checks that the volume of a device exists and that the instance can use it. The caller holds the lock.
func (s *Server) checkVolumeDevice(i *instance, device map[string]string) *failure {
	if !slices.ContainsFunc(s.pools, func(p incus.StoragePool) bool { return p.Name == device["pool"] }) {
		return fail(http.StatusNotFound, fmt.Sprintf("Failed to get storage pool %q: Storage pool not found", device["pool"]))
	}
	v := s.volumeFor(i, device)
	switch {
	case v == nil:
		return fail(http.StatusNotFound, "Failed loading custom volume: Storage volume not found")
	case s.attachedElsewhere(v, i):
		return fail(http.StatusInternalServerError, "Custom volume is already attached to an instance on a different node")
	case v.ContentType == incus.ContentFilesystem && device["path"] == "":
		return fail(http.StatusInternalServerError, "Custom filesystem volumes require a path to be defined")
	case v.ContentType == incus.ContentBlock && i.Type == "container":
		return fail(http.StatusInternalServerError, "Custom block volumes cannot be used on containers")
	}
	return nil
}

// volumeFor returns the volume of an instance's device, or nil. It is on the instance's own member unless the pool is
// shared. The caller holds the lock.
func (s *Server) volumeFor(i *instance, device map[string]string) *volume {
	home, err := s.holder(i.Project, "features.storage.volumes")
	if err != nil {
		return nil
	}
	name, _, _ := strings.Cut(device["source"], "/")
	found := s.volumesAt(volumePlace{pool: incus.StoragePool{Name: device["pool"]}, project: home, target: i.Location}, name)
	if len(found) == 0 {
		return nil
	}
	return found[0]
}

// attachVolumes prepares an instance's volumes for its start: it checks that they exist, sets their ID maps and creates
// their mount paths. The caller holds the lock.
func (s *Server) attachVolumes(i *instance) error {
	_, devices := s.expand(i)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		if err := s.host.checkStart(name, device); err != nil {
			return err
		}
		if !isVolumeDevice(device) {
			continue
		}
		v := s.volumeFor(i, device)
		if v == nil {
			return refuse("Failed to start device %q: Failed mounting volume: Storage volume not found", name)
		}
		if i.Type == "container" {
			v.Config["volatile.idmap.last"], v.Config["volatile.idmap.next"] = "[]", "[]"
		}
		for at := path.Clean(device["path"]); at != "/" && at != "."; at = path.Dir(at) {
			if i.files[at] == nil {
				i.files[at] = &file{kind: "directory", mode: 0o711}
			}
		}
	}
	return nil
}

// plugVolumes shifts the owners of the unused volumes that a running container gets. Incus 7.0.2 doesn't count that container among their
// users yet, and refuses if it finds exactly one other. The caller holds the lock.
func (s *Server) plugVolumes(i *instance, before map[string]map[string]string) error {
	for name, device := range i.Devices {
		if i.Type != "container" || !isVolumeDevice(device) || maps.Equal(device, before[name]) {
			continue
		}
		v := s.volumeFor(i, device)
		if v.Config[incus.LastIDMapKey] != "" || v.Config[incus.ShiftedKey] == "true" || i.Config["security.privileged"] == "true" {
			continue
		}

		isIt := func(other map[string]string) bool { return isVolumeDevice(other) && s.volumeFor(i, other) == v }
		users := slices.DeleteFunc(s.sorted(), func(other *instance) bool {
			return other.Project != i.Project || !slices.ContainsFunc(slices.Collect(maps.Values(other.Devices)), isIt)
		})
		if len(users) == 1 && users[0].Name != i.Name {
			return refuse("Failed to start device %q: Idmaps of container and storage volume are not identical", name)
		}
		v.Config[incus.LastIDMapKey] = "[]"
	}
	return nil
}

// conflicts returns an error if another instance has the address of one of i's network devices. The caller holds the
// lock.
func (s *Server) conflicts(i *instance) error {
	_, devices := s.expand(i)
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		if devices[name]["type"] != "nic" {
			continue
		}
		if wrong := s.conflict(i, name); wrong != nil {
			return fail(wrong.code, fmt.Sprintf("Failed start validation for device %q: %s", name, wrong.text))
		}
	}
	return nil
}

// conflict returns an error if another device on the same network and member has the same MAC or IP address as the given
// device of i. Devices of stopped instances count too. The caller holds the lock.
func (s *Server) conflict(i *instance, name string) *failure {
	_, own := s.expand(i)
	card := own[name]
	for _, other := range s.sorted() {
		if other.Location != i.Location {
			continue // every member has its own bridge
		}
		same := other.Project == i.Project && other.Name == i.Name
		_, devices := s.expand(other)
		if same {
			devices = own
		}
		for otherName, device := range devices {
			if device["type"] != "nic" || (same && otherName == name) || orDefault(device["network"], device["parent"]) != orDefault(card["network"], card["parent"]) {
				continue
			}
			taken := func(what, address string) *failure {
				return fail(http.StatusConflict, fmt.Sprintf("%s address %q already defined on another NIC", what, address))
			}
			mac, otherMAC := hardwareAddress(i, name, card), hardwareAddress(other, otherName, device)
			if mac != "" && strings.EqualFold(mac, otherMAC) {
				return taken("MAC", mac)
			}
			for _, key := range []string{"ipv4.address", "ipv6.address"} {
				if address := withoutPrefixLength(card[key]); address != "" && address != "none" && address == withoutPrefixLength(device[key]) {
					return taken("IP", address)
				}
			}
		}
	}
	return nil
}

// hardwareAddress returns the MAC address of a network device, fixed or generated.
func hardwareAddress(i *instance, name string, device map[string]string) string {
	return orDefault(device["hwaddr"], i.Config["volatile."+name+".hwaddr"])
}
