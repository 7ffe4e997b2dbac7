package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/path"

	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/replica"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
)

func (d *draft) readNetwork() {
	d.input.Overlay = !d.Uplink.IsNull()
	if text := d.Text("subnet", d.Subnet); text != "" {
		var err error
		d.input.Subnet, err = compose.ParseSubnet(text)
		if err != nil {
			d.Refuse(path.Root("subnet"), "Invalid subnet", "%s.", err)
		}
	}
}

// bridges has the bridge of each service, by the name of its App.
type bridges map[string]network.Bridge

// main returns the value of the attribute network.
func (all bridges) main(n network.Network) string {
	if len(all) > 0 {
		n = n.On(slices.MinFunc(slices.Collect(maps.Values(all)), network.Bridge.Compare))
	}
	return n.Name()
}

func (all services) bridges() bridges {
	found := bridges{}
	for name, s := range all {
		if s.Image != "" { // an interrupted creation leaves instances without a record
			found[name] = s.Bridge
		}
	}
	return found
}

// assignBridges sets c.bridges.
func (c *change) assignBridges() {
	if c.input.Overlay {
		return
	}
	var groups []network.Group
	for _, s := range c.project.Services {
		for len(groups) <= s.Segment.Index {
			groups = append(groups, network.Group{})
		}
		g := &groups[s.Segment.Index]
		g.Apps, g.Gateway = append(g.Apps, s.App.Name), s.Segment.Gateway
	}
	former := c.known.Services.bridges()
	c.bridges = network.Assign(groups, former)
	for name, b := range c.bridges {
		if old, exists := former[name]; exists && old != b {
			c.warn("Services move to new bridges", "all services get new instances and addresses, because the networks or subnets of some change. "+
				"Services that share no network don't reach each other. A firewall on the server must allow the bridges %s*.", network.Prefix)
		}
	}
}

// attach puts the App of a service on its bridge.
func (d *draft) attach(s compose.Service, a *renderer.App) {
	a.Network = d.network.On(d.bridges[a.Name]).Name()
	if s.Segment.Address.IsValid() {
		a.Devices["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": a.Network, "ipv4.address": s.Segment.Address.String()}
	}
}

func (d *draft) access(at compose.Segment) network.Access {
	exact := at.Address.IsValid() || (at.Index == 0 && d.input.Subnet.IsValid())
	return network.Access{Networks: at.Networks, Internal: at.Internal, Address: at.Address, Exact: exact}
}

// member returns a service as a member of its bridge. Its aliases resolve to the instance first.
func (r *record) member(first string) network.Member {
	m := network.Member{App: r.Config.App.Name, Bridge: r.Summary.Bridge, Access: r.Access, Names: map[string]string{first: first}}
	for n := 1; n < r.Config.Replicas.Count; n++ {
		name := fmt.Sprint(m.App, "-", n)
		m.Names[name] = name
	}
	for _, alias := range r.Aliases {
		m.Names[alias] = first
	}
	return m
}

func (all services) layout() (l network.Layout) {
	for _, s := range all.sorted() {
		if i := replica.First(s.seen); i != nil && s.record != nil {
			l = append(l, s.record.member(i.Name))
		}
	}
	return l
}

// lacksBridge reports whether the apply may have to create the bridge of an App.
func (l *live) lacksBridge(a renderer.App) bool {
	return !slices.ContainsFunc(l.stack.Former, func(m network.Member) bool { return l.network.On(m.Bridge).Name() == a.Network })
}

func (l *live) checkBridges(ctx context.Context) error {
	conflicts, err := l.network.Check(ctx, l.engine.Incus, l.stack.Layout)
	for _, text := range conflicts {
		l.warn("Subnet is in use", "%s", text)
	}
	return err
}
