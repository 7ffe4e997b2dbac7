package stack

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/placement"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// This file gives the replicas their nodes; see package placement.

// place sets what a change knows about nodes and addresses. facts returns what the image of a service says.
func (c *Change) place(facts func(compose.Service) compose.Image) error {
	pooled := slices.ContainsFunc(c.Project.Services, func(s compose.Service) bool { return s.Deploy.Pooled })
	before := c.formerServices.Sorted()
	c.addressed = pooled
	if c.cluster == nil {
		return nil
	}
	if c.Network.Uplink != "" && c.Node == "" {
		return errors.New("with uplink, all services run on one node. Set node, or remove uplink to use all nodes")
	}
	frozen := len(c.cluster.Offline()) > 0 // the network stays as it is
	c.spans = c.Node == "" || (frozen && slices.ContainsFunc(before, func(s *Service) bool { return s.Spans }))
	becomesAble := !frozen && !c.withoutOptions && c.Network.Uplink == ""
	c.addressed = pooled || c.spans || becomesAble || slices.ContainsFunc(before, func(s *Service) bool { return s.Addressed })
	whole := placement.Stack{Nodes: c.cluster.Nodes, Pinned: c.Node, Data: c.cluster.Data}
	for _, s := range c.Project.Services {
		if s.Unplaceable != nil && c.Node == "" {
			return s.Unplaceable
		}
		whole.Services = append(whole.Services, c.placeable(s, facts(s)))
	}
	var err error
	c.placed, err = whole.Place()
	return err
}

func (c *Change) placeable(s compose.Service, facts compose.Image) placement.Service {
	p := placement.Service{Rules: s.Deploy.Rules, Name: s.Name, Replicas: s.App.Replicas, Ties: c.tiesOf(s, facts), Present: map[string]string{}}
	p.Global = p.Global && c.spans
	before := c.formerServices[s.App.Name]
	if before == nil {
		return p
	}
	p.Rebalances = !before.Spans || !maps.Equal(before.Keys, shortDigests(s.Keys))
	for key, replica := range before.Seen.Replicas {
		if replica.Active != nil {
			p.Present[key] = replica.Active.Node
		}
	}
	return p
}

// tiesOf returns what keeps a service on the node of others.
func (c *Change) tiesOf(s compose.Service, facts compose.Image) (ties []string) {
	a, _ := s.WithImage(facts)
	for _, v := range a.Volumes {
		pool, name := c.cluster.DefaultPool, cmp.Or(v.Existing, a.Name+"-"+v.Name)
		if v.Common != nil {
			pool, name = cmp.Or(c.Storage[v.Common.Key].Pool, pool), v.Common.Name()
		}
		if before := c.formerServices[a.Name]; before != nil && before.Seen.First() != nil {
			pool = cmp.Or(before.Seen.First().Mounts[v.Name].Pool, pool)
		}
		switch c.cluster.Pools[pool] {
		case allAtOnce:
		case oneAtATime:
			ties = append(ties, "volume "+name)
		default:
			ties = append(ties, placement.Local)
		}
	}
	// Any other node would have an empty folder or another device, unless the user says which node has them, or that all do.
	chosen := len(s.Deploy.Constraints) > 0 || s.Deploy.Global || c.Input.Overrides[s.Name].ShareSafe != ""
	if len(ofServer(a.Devices))+len(ofServer(c.Overrides[s.Name].Devices)) > 0 && !chosen {
		ties = append(ties, placement.Local)
	}
	if c.backsUpFolderOf(a.Devices) || c.backsUpFolderOf(c.Overrides[s.Name].Devices) { // one agent makes the whole backup
		ties = append(ties, placement.Local)
	}
	if network := a.Container.Options.Network; network.Joins != "" || network.Lends != "" {
		ties = append(ties, "the network of "+cmp.Or(network.Joins, a.Name))
	}
	return ties
}

func (c *Change) backsUpFolderOf(devices map[string]map[string]string) bool {
	for _, device := range devices {
		overlaps := func(folder string) bool {
			return app.Within(device["source"], folder) || app.Within(folder, device["source"])
		}
		if app.OfItsHost(device) && slices.ContainsFunc(c.Backup.Folders, overlaps) {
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

// replicate gives a service its replicas, and each of them its Spot.
func (d *Draft) replicate(s compose.Service, want *plan.DesiredState) {
	want.SharesSafely = s.Deploy.SharesSafely
	if s.Deploy.Global && d.spans {
		want.Replicas, want.Nodes = app.Replicas{PerNode: true}, d.placed.NodesOf(s.Name)
	}
	want.Node = cmp.Or(d.placed.Data, d.Node)
	want.Spots = map[string]plan.Spot{}
	for _, replica := range want.ReplicaList() {
		spot := plan.Spot{Node: d.placed.Replicas[s.Name][replica.Key]}
		spot.StandIn = slices.ContainsFunc(d.reserved, func(name string) bool { return mayBelongTo(s.App.Name, name) })
		if d.addressed && spot.Node != "" {
			spot.Fence = app.FenceName(d.Network.Project, d.Input.Name, spot.Node)
		}
		want.Spots[replica.Key] = spot
	}
}

// leavesNode reports whether an instance of the service is replaced by one on another node.
func (s *ServiceChange) leavesNode() bool {
	return slices.ContainsFunc(s.Plan.Tasks, func(t plan.Task) bool {
		return t.Action == plan.Replace && s.Want.Spots[t.Replica.Key].Node != "" && t.Current.Node != t.Replica.Node
	})
}

// OnCluster reports whether the server is a cluster.
func (c *Change) OnCluster() bool { return c.cluster != nil }

// movesData reports whether the local volumes go to another node.
func (c *Change) movesData() bool {
	gone := func(found Copy) bool { return found.Node == c.cluster.Data }
	return c.cluster != nil && c.cluster.Data != "" && c.cluster.Data != c.placed.Data && !slices.ContainsFunc(c.abandons, gone)
}

// placementNotice says where the services run.
func (c *Change) placementNotice() []plan.Warning {
	const title = "Placement"
	if !c.spans {
		var ruled []string
		for _, s := range c.Project.Services {
			if s.Deploy.Global || len(s.Deploy.Constraints) > 0 || s.Deploy.MaxPerNode > 0 {
				ruled = append(ruled, "the placement of "+s.Name)
			}
		}
		ruled = append(ruled, each(c.Project.Overlays, func(key string) string { return "the overlay network " + key })...)
		if len(ruled) == 0 {
			return nil
		}
		text := fmt.Sprintf("all replicas run on one server. So these have no effect: %s.", strings.Join(ruled, ", "))
		if c.cluster != nil {
			text += " To use all nodes, remove node."
		}
		return []plan.Warning{{Title: title, Text: text, Kind: inventory.Once}}
	}
	var lines []string
	for _, s := range c.Project.Services {
		lines = append(lines, s.Name+" on "+strings.Join(c.placed.NodesOf(s.Name), ", "))
	}
	changes := func(s *ServiceChange) bool { return s.leavesNode() || s.Plan.Has(plan.Create, plan.Remove) }
	if !slices.ContainsFunc(c.Services, changes) {
		return nil
	}
	return []plan.Warning{{Title: title, Text: fmt.Sprintf("%s. Local volumes are on %s. A port is published only on the nodes of its service.",
		strings.Join(lines, "; "), c.placed.Data)}}
}
