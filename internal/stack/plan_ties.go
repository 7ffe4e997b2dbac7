package stack

import (
	"cmp"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file finds out which services must run on the same node. It gives each service a list of "ties", which are labels such as "volume shop-db",
// and package placement puts services with a common tie on one node. The special tie placement.LocalDataTie means the node that has the stack's local
// volumes.

// tiesOf returns the ties that result from the service's volumes, server folders, devices and shared network namespace.
func (b appBuilder) tiesOf(s compose.Service, image compose.Image) (ties []string) {
	// a is the service's App, including the volumes that its image declares, and with the folders in shared storage applied.
	a, _ := s.WithImage(image)
	a = compose.WithShared(a, b.sharedFolders())

	for _, key := range b.exclusiveVolumes(s, a) { // Unix sockets and SQLite's locks only work within one node
		ties = append(ties, "volume "+key)
	}
	for _, v := range a.Volumes {
		if tie := b.tieOfVolume(a, v); tie != "" {
			ties = append(ties, tie)
		}
	}

	if len(b.pinningResources(s)) > 0 {
		ties = append(ties, placement.LocalDataTie)
	}
	if b.backsUpFolderOf(s.App.Devices) || b.backsUpFolderOf(b.Overrides[s.Name].Devices) { // one backup agent reads both the folders and the volumes
		ties = append(ties, placement.LocalDataTie)
	}

	// With `network_mode: service:NAME`, one service joins the network namespace that another one lends. Both get a tie with the lender's name.
	if network := a.Container.Options.Network; network.JoinedInstance != "" || network.Lends != "" {
		ties = append(ties, "the network of "+cmp.Or(network.JoinedInstance, a.Name))
	}
	return ties
}

// tieOfVolume returns the tie for a volume, which depends on its storage pool: "" if all nodes can use the volume at once, a tie for this volume if
// one node at a time can, and placement.LocalDataTie for a local pool.
func (b appBuilder) tieOfVolume(a renderer.App, v renderer.Volume) string {
	pool := b.cluster.DefaultPool
	name := cmp.Or(v.Existing, a.Name+"-"+v.Name) // an external volume, or a per-replica volume
	if v.Common != nil {                          // a volume of the stack
		pool = cmp.Or(b.VolumeSettings[v.Common.Key].Pool, pool)
		name = v.Common.Name()
	}
	if before := b.existingServices[a.Name]; before != nil && before.Observed.First() != nil { // an existing volume stays in its pool
		pool = cmp.Or(before.Observed.First().Mounts[v.Name].Pool, pool)
	}

	switch b.cluster.Pools[pool] {
	case allAtOnce:
		return ""
	case oneAtATime:
		return "volume " + name
	default:
		return placement.LocalDataTie
	}
}

// pinningResources returns the server folders and devices that keep the service on its node, because another node would have an empty folder or a
// different device. It returns nil if the user has taken charge of the placement, with constraints, global mode or share_safe.
func (b appBuilder) pinningResources(s compose.Service) []string {
	if len(s.Deploy.Constraints) > 0 || s.Deploy.Global || b.Input.Overrides[s.Name].ShareSafe != "" {
		return nil
	}
	return b.nodeResourcesOf(s)
}

// nodeResourcesOf describes the server folders and devices that the service uses, including those from `overrides`.
func (b appBuilder) nodeResourcesOf(s compose.Service) []string {
	return slices.Concat(nodeResources(s.App.Devices), nodeResources(b.Overrides[s.Name].Devices))
}

// backsUpFolderOf reports whether one of the devices mounts a server folder that overlaps the folders in the stack's backup.
func (b appBuilder) backsUpFolderOf(devices map[string]map[string]string) bool {
	for _, device := range devices {
		overlaps := func(folder string) bool { return app.PathsOverlap(device["source"], folder) }
		if app.IsHostPath(device) && slices.ContainsFunc(b.Backup.Folders, overlaps) {
			return true
		}
	}
	return false
}

// nodeResources describes those devices that refer to a folder, a network interface or hardware of a particular node, such as "folder /srv/data".
func nodeResources(devices map[string]map[string]string) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		folder, isData := app.ServerDataPath(device)
		switch kind := device["type"]; {
		case device[app.KeyShared] != "": // it is in shared storage, which all nodes have
		case isData:
			all = append(all, "folder "+folder)
		case kind == "nic" && device["parent"] != "":
			all = append(all, "interface "+device["parent"])
		case slices.Contains([]string{"gpu", "usb", "unix-char", "unix-block", "unix-hotplug", "pci"}, kind):
			all = append(all, "device "+cmp.Or(device["source"], device["path"], kind))
		}
	}
	return all
}
