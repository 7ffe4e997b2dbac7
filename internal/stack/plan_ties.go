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

// This file finds the ties of a service. A tie is a label, such as that of a volume, and services with the same tie run on one node.
// The tie placement.Local means the node with the local volumes.

func (b blueprint) tiesOf(s compose.Service, image compose.Image) (ties []string) {
	a, _ := s.WithImage(image)
	a = compose.WithShared(a, b.sharedFolders())

	for _, key := range b.exclusiveVolumes(s, a) { // sockets and the locks of SQLite work only within one node
		ties = append(ties, "volume "+key)
	}
	for _, v := range a.Volumes {
		if tie := b.tieOfVolume(a, v); tie != "" {
			ties = append(ties, tie)
		}
	}

	if len(b.partsThatPin(s)) > 0 {
		ties = append(ties, placement.Local)
	}
	if b.backsUpFolderOf(s.App.Devices) || b.backsUpFolderOf(b.Overrides[s.Name].Devices) { // one agent makes the whole backup
		ties = append(ties, placement.Local)
	}

	if network := a.Container.Options.Network; network.Joins != "" || network.Lends != "" {
		ties = append(ties, "the network of "+cmp.Or(network.Joins, a.Name))
	}
	return ties
}

// tieOfVolume returns no tie if all nodes can use the pool at once, the volume's own if one node at a time can, and otherwise placement.Local.
func (b blueprint) tieOfVolume(a renderer.App, v renderer.Volume) string {
	pool := b.cluster.DefaultPool
	name := cmp.Or(v.Existing, a.Name+"-"+v.Name)
	if v.Common != nil {
		pool = cmp.Or(b.Storage[v.Common.Key].Pool, pool)
		name = v.Common.Name()
	}
	if before := b.formerServices[a.Name]; before != nil && before.Seen.First() != nil { // an existing volume stays in its pool
		pool = cmp.Or(before.Seen.First().Mounts[v.Name].Pool, pool)
	}

	switch b.cluster.Pools[pool] {
	case allAtOnce:
		return ""
	case oneAtATime:
		return "volume " + name
	default:
		return placement.Local
	}
}

// partsThatPin returns the folders and devices that keep a service on its node, because any other node would have an empty folder or
// another device. It returns none if the user has said which nodes have them.
func (b blueprint) partsThatPin(s compose.Service) []string {
	if len(s.Deploy.Constraints) > 0 || s.Deploy.Global || b.Input.Overrides[s.Name].ShareSafe != "" {
		return nil
	}
	return b.serverPartsOf(s)
}

// serverPartsOf names the folders and devices of the server that a service uses.
func (b blueprint) serverPartsOf(s compose.Service) []string {
	return slices.Concat(ofServer(s.App.Devices), ofServer(b.Overrides[s.Name].Devices))
}

func (b blueprint) backsUpFolderOf(devices map[string]map[string]string) bool {
	for _, device := range devices {
		overlaps := func(folder string) bool { return app.Overlap(device["source"], folder) }
		if app.IsHostPath(device) && slices.ContainsFunc(b.Backup.Folders, overlaps) {
			return true
		}
	}
	return false
}

// ofServer names the folders and devices of the server among some devices.
func ofServer(devices map[string]map[string]string) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		folder, isData := app.ServerData(device)
		switch kind := device["type"]; {
		case device[app.KeyShared] != "": // all nodes have it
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
