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

// This file predicts what an App's clients experience while an update has stopped its instance. Where possible, the server makes new TCP connections
// wait for up to rollout.client_wait, so that clients see a delay instead of an error. This needs support from the launcher, the provider's program
// that starts the software in a container, so it depends on how the old instance was created.

// maxWaitingRange is the size of the largest published port range on which clients can be made to wait.
const maxWaitingRange = 32

// Clients describes what clients experience during the downtime of an update.
type Clients struct {
	SomeWait       bool     // at least some clients wait instead of getting an error
	SkipHealthGate bool     // clients may reach the new version before it has passed its health gate
	Errors         []string // sentences for the user that say which clients get errors, and why
}

// predictClients returns what the clients of the changed Apps experience during the estimated downtime.
func predictClients(changes []PlannedChange, e Estimate) (clients Clients) {
	addErrors := func(format string, args ...any) {
		if text := fmt.Sprintf(format, args...); !slices.Contains(clients.Errors, text) {
			clients.Errors = append(clients.Errors, text)
		}
	}

	for _, c := range changes {
		current, a := c.Seen.First(), c.Want.App
		servesThroughout := c.Want.StaysOpen // a service that keeps running, with open ports, while the rest of its stack stops
		if current == nil || !current.Running() || servesThroughout {
			continue
		}
		if a.Container.Options.Network.LAN != nil && !c.Want.KeepsRunning { // the App has its own address on the LAN, where clients can't be made to wait
			addErrors("Clients of %s get errors at its address on the home network.", a.Name)
		}
		if !c.Want.HasClients() {
			continue
		}
		if why := c.whyClientsCannotWait(current); why != "" {
			addErrors("Clients of %s get errors, because %s.", a.Name, why)
			continue
		}

		if at := slices.IndexFunc(a.Ports, func(p app.Published) bool { return !canWaitAt(p) }); at >= 0 {
			addErrors("Clients of %s can't wait at %s.", a.Name, a.Ports[at])
		}
		if len(WaitingPorts(c.Want.DesiredState, current)) == 0 {
			continue
		}

		clients.SomeWait = true
		startsWithOpenPorts := c.Want.LetsClientsInEarly() && a.IsService() && len(a.Ports) > 0
		if startsWithOpenPorts && c.Plan.Has(plan.Replace) {
			clients.SkipHealthGate = true
		}
		if limit := c.Want.Rollout.ClientWait; e.Time > limit {
			addErrors("Clients get errors after %s, which is rollout.client_wait.", retry.Text(limit))
		}
	}
	return clients
}

func canWaitAt(p app.Published) bool { return p.Protocol == "tcp" && p.Count <= maxWaitingRange }

// whyClientsCannotWait returns the reason why the clients of an instance can't be made to wait, or "" if they can.
func (c PlannedChange) whyClientsCannotWait(i *inventory.Instance) string {
	switch {
	case c.Want.Rollout.ClientWait == 0:
		return "rollout.client_wait is 0s"
	case c.Plan.Strategy == plan.MajorUpgrade:
		return "this is a major upgrade"
	case container.CanHoldClients(i.Config): // the instance was created with support for waiting clients
		return ""
	case !i.IsContainerImage():
		return "they can wait only for a container image"
	case !container.AllowsLowLevel(c.Site):
		return "its project forbids low-level options"
	}
	// The instance was created without that support. Any change that replaces it, such as a new environment variable, adds the support.
	return "only a new instance can make them wait. Any new variable gives it one"
}

// WaitingPorts returns the TCP addresses on which clients should wait while an instance is down. These are the published ports that the new
// configuration keeps, the ports of the endpoint, and the ports that the instance serves on its own address.
func WaitingPorts(want plan.DesiredState, i *inventory.Instance) (all []netip.AddrPort) {
	add := func(address netip.Addr, port int) {
		if addrPort := netip.AddrPortFrom(address, uint16(port)); address.IsValid() && !slices.Contains(all, addrPort) {
			all = append(all, addrPort)
		}
	}
	leased, _ := netip.ParseAddr(i.IPv4)
	instanceIP := cmp.Or(inventory.FixedAddress(i.Devices), leased)

	for _, p := range app.PortsOf(i.Config) {
		if !canWaitAt(p) || !slices.ContainsFunc(want.App.Ports, p.Overlaps) {
			continue
		}
		for n := range p.Count {
			add(instanceIP, p.Target+n)
			add(p.Address, p.Listen+n)
			if !p.Address.IsValid() { // published on all addresses of the server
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
				add(instanceIP, p.Target)
			}
		}
	}

	// The instance's own ports: those that answered HTTP requests during the last apply, and those that its image exposes.
	for _, p := range page.Parse(i.Config[app.KeyPages]) {
		add(instanceIP, p.Port)
	}
	for _, port := range health.ExposedPorts(i) {
		add(instanceIP, port)
	}
	return all
}
