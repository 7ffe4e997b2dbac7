package preflight

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// maxWaitingRange is the largest range of ports at which clients wait.
const maxWaitingRange = 32

// Clients says what the clients of an update see.
type Clients struct {
	Waits  bool     // any of them
	AtOnce bool     // they may reach a new version before its health gate
	Errors []string // who gets errors, and why
}

func clientsOf(changes []PlannedChange, e Estimate) (all Clients) {
	addErrors := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(all.Errors, text) {
			all.Errors = append(all.Errors, text)
		}
	}

	for _, c := range changes {
		i, a := c.Seen.First(), c.Want.App
		if i == nil || !i.Running() || c.Want.StaysOpen {
			continue
		}
		if a.Container.Options.Network.LAN != nil && !c.Want.KeepsRunning {
			addErrors("Clients of %s get errors at its address on the home network.", a.Name)
		}
		if !c.Want.HasClients() {
			continue
		}
		if why := c.whyRefused(i); why != "" {
			addErrors("Clients of %s get errors, because %s.", a.Name, why)
			continue
		}

		if at := slices.IndexFunc(a.Ports, func(p app.Published) bool { return !canWaitAt(p) }); at >= 0 {
			addErrors("Clients of %s can't wait at %s.", a.Name, a.Ports[at])
		}
		if len(WaitingPorts(c.Want.DesiredState, i)) == 0 {
			continue
		}
		all.Waits = true
		all.AtOnce = all.AtOnce || (c.Want.MayKeepPorts() && len(a.Ports) > 0 && c.Plan.Has(plan.Replace))
		if limit := c.Want.Rollout.ClientWait; e.Time > limit {
			addErrors("Clients get errors after %s, which is rollout.client_wait.", retry.Text(limit))
		}
	}
	return all
}

func canWaitAt(p app.Published) bool { return p.Protocol == "tcp" && p.Count <= maxWaitingRange }

// whyRefused returns why the clients of an instance can't wait; empty if they can.
func (c PlannedChange) whyRefused(i *inventory.Instance) string {
	switch {
	case c.Want.Rollout.ClientWait == 0:
		return "rollout.client_wait is 0s"
	case c.Plan.Strategy == plan.MajorUpgrade:
		return "this is a major upgrade"
	case container.ServesWaits(i.Config):
		return ""
	case !i.IsContainerImage():
		return "they can wait only for a container image"
	case !container.AllowsLowLevel(c.Site):
		return "its project forbids low-level options"
	}
	return "only a new instance can make them wait. Any new variable gives it one"
}

// WaitingPorts returns the TCP ports of the server that route to an instance and still will, and those of the instance itself.
func WaitingPorts(want plan.DesiredState, i *inventory.Instance) (all []netip.AddrPort) {
	add := func(address netip.Addr, port int) {
		if one := netip.AddrPortFrom(address, uint16(port)); address.IsValid() && !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	leased, _ := netip.ParseAddr(i.IPv4)
	own := cmp.Or(inventory.FixedAddress(i.Devices), leased)

	for _, p := range app.PortsOf(i.Config) {
		if !canWaitAt(p) || !slices.ContainsFunc(want.App.Ports, p.Overlaps) {
			continue
		}
		for n := range p.Count {
			add(own, p.Target+n)
			add(p.Address, p.Listen+n)
			if !p.Address.IsValid() {
				add(netip.IPv4Unspecified(), p.Listen+n)
				add(netip.IPv6Unspecified(), p.Listen+n)
			}
		}
	}
	if e := want.Endpoint; e != nil {
		listen, _ := netip.ParseAddr(e.ListenAddress)
		for _, p := range e.Ports {
			if p.Protocol == "tcp" {
				add(listen, p.Listen)
				add(own, p.Target)
			}
		}
	}

	for _, p := range page.Parse(i.Config[app.KeyPages]) {
		add(own, p.Port)
	}
	for _, port := range health.ExposedPorts(i) {
		add(own, port)
	}
	return all
}
