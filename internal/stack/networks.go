package stack

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/compose"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/network"
)

// bridges has the bridge of each service, by the name of its App.
type bridges map[string]network.Bridge

// main returns the value of the attribute network.
func (all bridges) main(n network.Network) string {
	if len(all) > 0 {
		n = n.On(slices.MinFunc(slices.Collect(maps.Values(all)), network.Bridge.Compare))
	}
	return n.Name()
}

// MainNetwork returns the name of the present main bridge, or of the overlay.
func (all Services) MainNetwork(n network.Network) string { return all.bridges().main(n) }

// MainNetwork returns the name of the main bridge after the change, or of the overlay.
func (c *Change) MainNetwork() string { return c.bridges.main(c.Network) }

func (all Services) bridges() bridges {
	found := bridges{}
	for name, s := range all {
		if s.Image != "" { // an interrupted creation leaves instances without a record
			found[name] = s.Bridge
		}
	}
	return found
}

// assignBridges sets c.bridges.
func (c *Change) assignBridges() {
	if c.Input.Overlay {
		return
	}
	var groups []network.Group
	for _, s := range c.Project.Services {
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
			c.Warn("Services move to new bridges", "all services get new instances and addresses, because the networks or subnets of some change. "+
				"Services that share no network don't reach each other. A firewall on the server must allow the bridges %s*.", network.Prefix)
		}
	}
}

// attach puts the App of a service on its bridge.
func (d *Draft) attach(s compose.Service, a *renderer.App) {
	a.Network = d.Network.On(d.bridges[a.Name]).Name()
	if s.Segment.Address.IsValid() {
		a.Devices["eth0"] = map[string]string{"type": "nic", "name": "eth0", "network": a.Network, "ipv4.address": s.Segment.Address.String()}
	}
}

func (d *Draft) access(at compose.Segment) network.Access {
	exact := at.Address.IsValid() || (at.Index == 0 && d.Input.Subnet.IsValid())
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

// Layout returns the network that the present instances need.
func (all Services) Layout() (l network.Layout) {
	for _, s := range all.Sorted() {
		if i := s.Seen.First(); i != nil && s.record != nil {
			l = append(l, s.record.member(i.Name))
		}
	}
	return l
}

// lacksBridge reports whether the apply may have to create the bridge of an App.
func (w *Work) lacksBridge(a renderer.App) bool {
	return !slices.ContainsFunc(w.Deployment.Former, func(m network.Member) bool { return w.Network.On(m.Bridge).Name() == a.Network })
}

func (w *Work) checkBridges(ctx context.Context) error {
	conflicts, err := w.Network.Check(ctx, w.engine.Incus, w.Deployment.Layout)
	for _, text := range conflicts {
		w.Warn("Subnet is in use", "%s", text)
	}
	return err
}
