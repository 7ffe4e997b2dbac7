package stack

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/placement"
)

// This file gives the replicas their nodes; see package placement.

// place returns the blueprint with the nodes of the replicas. facts returns what the image of a service says.
func (b blueprint) place(facts func(compose.Service) compose.Image) (blueprint, error) {
	b.addressed = slices.ContainsFunc(b.Project.Services, func(s compose.Service) bool { return s.Deploy.Pooled })
	if b.cluster == nil {
		return b, nil
	}
	if b.Network.Uplink != "" && b.Node == "" {
		return b, errors.New("with uplink, all services run on one node. Set node, or remove uplink to use all nodes")
	}

	b, err := b.withHomes(facts)
	if err != nil {
		return b, err
	}

	b.spans = b.spansNodes()
	b.addressed = b.addressed || b.spans || b.hasFixedAddresses()

	whole := placement.Stack{Nodes: b.cluster.Nodes, Pinned: b.Node, Data: b.cluster.Data, Lost: b.lost}
	whole.Drained = slices.DeleteFunc(slices.Clone(b.Drained), func(node string) bool { return !b.canLeave(node) })
	whole.Restores = b.RestoresBackup || b.StartsEmpty
	for _, s := range b.Project.Services {
		if s.Unplaceable != nil && b.Node == "" {
			return b, s.Unplaceable
		}
		whole.Services = append(whole.Services, b.placeable(s, facts(s)))
	}

	b.placed, err = whole.Place()
	return b, err
}

// networkIsFixed reports whether Incus would refuse to change a bridge.
func (b blueprint) networkIsFixed() bool { return len(b.cluster.Offline()) > 0 }

// spansNodes reports whether all nodes of the cluster reach the stack.
func (b blueprint) spansNodes() bool {
	if b.Node == "" {
		return true
	}
	return b.networkIsFixed() && b.formerServices.any(func(s *Service) bool { return s.Spans })
}

// hasFixedAddresses reports whether a stack on one node has them. It needs them to start elsewhere, so it gets them as soon as it can.
func (b blueprint) hasFixedAddresses() bool {
	if b.formerServices.any(func(s *Service) bool { return s.Addressed }) {
		return true
	}
	return !b.networkIsFixed() && b.reading != withoutOptions && b.Network.Uplink == ""
}

func (b blueprint) placeable(s compose.Service, facts compose.Image) placement.Service {
	p := placement.Service{Rules: s.Deploy.Rules, Name: s.Name, Replicas: s.App.Replicas, Ties: b.tiesOf(s, facts), Present: map[string]string{}}
	p.Global = p.Global && b.spans
	before := b.formerServices[s.App.Name]
	if before == nil {
		return p
	}

	isStopped := b.Overrides[s.Name].Stopped
	usesServer := len(ofServer(s.App.Devices))+len(ofServer(b.Overrides[s.Name].Devices)) > 0
	movesSmoothly := before.Spare && !usesServer && !isStopped && !s.Followed && s.Ends == ""
	p.Rebalances = !before.Spans || movesSmoothly || !maps.Equal(before.Keys, shortDigests(s.Keys))
	p.KeepsNodes = p.Global && b.networkIsFixed()
	p.Bound = (usesServer && len(p.Ties) > 0) || (isStopped && len(p.Ties) == 0)

	for key, replica := range before.Seen.Replicas {
		if replica.Active != nil {
			p.Present[key] = replica.Active.Node
		}
	}
	return p
}

// tiesOf returns what keeps a service on the node of others.
func (b blueprint) tiesOf(s compose.Service, facts compose.Image) (ties []string) {
	a, _ := s.WithImage(facts)
	a = compose.WithShared(a, b.sharedFolders())
	for _, key := range b.writesAlone(s, a) { // sockets and the locks of SQLite work only within one node
		ties = append(ties, "volume "+key)
	}
	for _, v := range a.Volumes {
		pool, name := b.cluster.DefaultPool, cmp.Or(v.Existing, a.Name+"-"+v.Name)
		if v.Common != nil {
			pool, name = cmp.Or(b.Storage[v.Common.Key].Pool, pool), v.Common.Name()
		}
		if before := b.formerServices[a.Name]; before != nil && before.Seen.First() != nil {
			pool = cmp.Or(before.Seen.First().Mounts[v.Name].Pool, pool)
		}
		switch b.cluster.Pools[pool] {
		case allAtOnce:
		case oneAtATime:
			ties = append(ties, "volume "+name)
		default:
			ties = append(ties, placement.Local)
		}
	}
	if len(b.ofOneNode(s)) > 0 {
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

// ofOneNode returns the folders and devices that keep a service on its node. Any other node would have an empty folder or another device, unless
// the user says which node has them, or that all do.
func (b blueprint) ofOneNode(s compose.Service) []string {
	if len(s.Deploy.Constraints) > 0 || s.Deploy.Global || b.Input.Overrides[s.Name].ShareSafe != "" {
		return nil
	}
	return slices.Concat(ofServer(s.App.Devices), ofServer(b.Overrides[s.Name].Devices))
}

func (b blueprint) backsUpFolderOf(devices map[string]map[string]string) bool {
	for _, device := range devices {
		overlaps := func(folder string) bool {
			return app.Within(device["source"], folder) || app.Within(folder, device["source"])
		}
		if app.OfItsHost(device) && slices.ContainsFunc(b.Backup.Folders, overlaps) {
			return true
		}
	}
	return false
}

// ofServer returns the folders and devices of the server among some devices, for a message.
func ofServer(devices map[string]map[string]string) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(devices)) {
		device := devices[name]
		folder, isData := app.ServerData(device)
		switch kind := device["type"]; {
		case device[app.KeyShared] != "":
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

// warnOfManagers warns if node.role == manager fits several nodes. Docker allows that, but a user may rely on one address or one disk.
func (p *planner) warnOfManagers() {
	var managers, services []string
	for _, node := range p.cluster.Nodes {
		if node.Manager {
			managers = append(managers, node.Name)
		}
	}
	for _, s := range p.Project.Services {
		if pin, isPinned := s.Deploy.Pin(); isPinned && pin.Key == "node.role" {
			services = append(services, s.Name)
		}
	}

	if len(managers) > 1 && len(services) > 0 && p.Node == "" {
		p.Warnings.Add(app.Warning{Title: "Several manager nodes", About: services, Text: "node.role == manager fits " + inventory.Joined(managers) +
			", so each of these may get the service and its ports. Apps refuse such a group. Keep one node in it with `incus cluster group remove`, " +
			"or use node.hostname."})
	}
}

// replicate gives a service its replicas, and each of them its Spot.
func (b blueprint) replicate(s compose.Service, want *plan.DesiredState) {
	want.SharesSafely = s.Deploy.SharesSafely
	if s.Deploy.Global && b.spans {
		want.Replicas, want.Nodes = app.Replicas{PerNode: true}, b.nodesOfGlobal(s.Name)
	}
	want.Node = cmp.Or(b.placed.Data, b.Node)
	want.Spots = map[string]plan.Spot{}
	for _, replica := range want.ReplicaList() {
		spot := plan.Spot{Node: b.placed.NodeOf(s.Name, replica.Key)}
		spot.Reserved = slices.DeleteFunc(slices.Clone(b.reserved), func(name string) bool { return !mayBelongTo(s.App.Name, name) })
		if b.addressed && spot.Node != "" {
			spot.Fence = app.FenceName(b.Network.Project, b.Input.Name, spot.Node)
		}
		want.Spots[replica.Key] = spot
	}
}

// nodesOfGlobal includes the nodes for which a global service waits.
func (b blueprint) nodesOfGlobal(service string) []string {
	return slices.Sorted(slices.Values(slices.AppendSeq(b.placed.NodesOf(service), maps.Values(b.placed.Waiting[service]))))
}

// leavesNode reports whether an instance of the service is replaced by one on another node.
func (s ServiceChange) leavesNode() bool {
	return slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool {
		return t.Action == plan.Replace && s.Want.Spots[t.Replica.Key].Node != "" && t.Current.Node != t.Replica.Node
	})
}

// OnCluster reports whether the server is a cluster.
func (b blueprint) OnCluster() bool { return b.cluster != nil }

// movesData reports whether the local volumes go to another node.
func (c Change) movesData() bool {
	if c.cluster == nil || c.cluster.Data == "" {
		return false
	}

	isGivenUp := slices.ContainsFunc(c.abandons, func(found Copy) bool { return found.Node == c.cluster.Data })
	return c.cluster.Data != c.placed.Data && !isGivenUp
}
