package rollout

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// During an update, the published ports are closed to clients until all health gates have passed, because a rollback would discard what clients
// write. This file closes and opens them, and keeps them open to the update's own instances; see launcher.ClosedPorts.

// maxClosedRange is the largest range of ports that gated instances can reach. Each port needs a rule.
const maxClosedRange = 32

// admitNewPorts writes the firewall rules for new ports before their instances start. Otherwise that happens after the rollout.
func admitNewPorts(lead *run, ctx context.Context) error {
	var services []string
	for _, n := range lead.group.newcomers() {
		ports := n.run.want.App.Ports
		hasRules := n.rep.inheritsAddress() && slices.Equal(app.PortsOf(n.rep.Current.Config), ports)
		if !hasRules && n.run.closedPortsTag(n.rep) != "" {
			services = append(services, n.run.name)
		}
	}
	if len(services) == 0 {
		return nil
	}

	return failedTo("admit the new ports", retry.WhileTemporary(ctx, lead.Clock, func() error {
		return network.AdmitPorts(ctx, lead.Incus, lead.site.Project, services)
	}))
}

func closePorts(r *run, ctx context.Context) error {
	if r.want.StaysOpen {
		return nil
	}
	r.makeClientsWait(ctx, r.instancesThatReturn(func(rep *replica) *inventory.Instance { return rep.Current })...)

	r.closed = true
	r.closedAt = r.Clock.Now()
	r.keepsPorts = r.mayKeepPorts()
	if r.keepsPorts {
		return failedTo("close its ports", r.router.KeepPorts(ctx))
	}
	if r.want.KeepsRunning && len(r.want.App.Volumes) > 0 { // its volumes may get their snapshots before closeKeptPorts
		return failedTo("close its ports", r.router.ClosePortsAtOnce(ctx))
	}
	return failedTo("close its ports", r.router.ClosePorts(ctx))
}

// closeKeptPorts completes closePorts for the instances that stay, now that the others have stopped.
func closeKeptPorts(r *run, ctx context.Context) error {
	if !r.closed {
		return nil
	}

	for _, rep := range r.replicas {
		i := rep.Current
		if i == nil || rep.Creates() {
			continue
		}
		if err := r.router.CloseRelays(ctx, i); err != nil {
			return failedTo("close its ports", err)
		}

		tag := r.closedPortsTag(rep)
		if tag == "" || rep.Action == plan.Remove || !container.ServesWaits(i.Config) {
			continue
		}
		err := retry.WhileTemporary(ctx, r.Clock, func() error {
			return r.instances.Tag(ctx, i.Name, i.Description, map[string]string{launcher.ClosedKey: tag})
		})
		if err != nil {
			return failedTo("close its ports", err)
		}
	}
	return nil
}

// closedPortsTag returns the value of launcher.ClosedKey for the instance that a replica has after the update; empty if it needs none.
func (r *run) closedPortsTag(rep *replica) string {
	closed := launcher.ClosedPorts{Address: r.addressOf(rep)}
	if len(r.want.App.Ports) == 0 || !r.want.App.IsService() || !closed.Address.Is4() || r.want.Ended || r.mayKeepPorts() {
		return ""
	}

	// An instance with ports names only itself, so that it stops being gated when its own ports open.
	if r.isGated() {
		closed.Gated = append(closed.Gated, closed.Address)
	}
	closed.Gated = append(closed.Gated, r.group.gatedWithoutPorts()...)

	for _, p := range r.want.App.Ports {
		at := cmp.Or(p.Address, netip.IPv4Unspecified())
		if !at.Is4() || at.IsLoopback() || p.Count > maxClosedRange {
			continue
		}
		for n := range p.Count {
			listen := netip.AddrPortFrom(at, uint16(p.Listen+n))
			closed.Ports = append(closed.Ports, launcher.ClosedPort{Protocol: p.Protocol, Listen: listen, Target: uint16(p.Target + n)})
		}
	}
	return closed.Text()
}

// addressOf returns the fixed address that a replica has after the update; an invalid one if it has none.
func (r *run) addressOf(rep *replica) netip.Addr {
	return cmp.Or(rep.spot.Address, inventory.FixedAddress(r.want.App.Devices))
}

// isGated reports whether the instances of an App start without clients. Those that keep running may have open connections.
func (r *run) isGated() bool {
	return !r.want.KeepsRunning && !r.want.Stopped && r.want.App.Container.Options.Network.LAN == nil
}

func (g *group) gatedWithoutPorts() (all []netip.Addr) {
	for _, r := range g.runs {
		if !g.isJoint() || !r.isGated() || len(r.want.App.Ports) > 0 {
			continue
		}
		for _, rep := range r.replicas {
			if address := r.addressOf(rep); address.Is4() {
				all = append(all, address)
			}
		}
	}
	return all
}

// openPorts switches the traffic of an App to its instances.
func openPorts(r *run, ctx context.Context) error {
	err := uninterrupted(ctx, func(ctx context.Context) error {
		if err := r.each(ctx, 1, plan.Replace, through(r, plan.SwitchTraffic)); err != nil {
			return err
		}
		if !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.serving() != nil }) {
			return nil
		}
		r.router.Announce(ctx)
		if err := r.switchToFirst(ctx); err != nil {
			return failedTo("switch the endpoint to an instance", err)
		}
		return failedTo("open its ports", r.router.OpenPorts(ctx))
	})
	r.closed = err != nil
	return err
}

// closePortsAgain also closes the ports of the instances that stay. rollback.end opens them.
func closePortsAgain(b *rollback, ctx context.Context) error {
	if b.group.promised || b.keepsPorts {
		b.makeClientsWait(ctx, b.instancesThatReturn(func(rep *replica) *inventory.Instance { return cmp.Or(rep.next.Seen, rep.Current) })...)
		_ = b.router.ClosePortsAtOnce(ctx) // their instances stop anyway
	}
	return nil
}

// reopenRunning opens the ports of the instances that a rollback doesn't restart, because the old versions may need them to start.
func reopenRunning(b *rollback, ctx context.Context) error {
	for _, rep := range b.replicas {
		if b.closed && rep.Current != nil && rep.Current.Running() && !rep.paused && !rep.requested.stop {
			_ = b.router.CloseRelays(ctx, rep.Current) // that ends the wait of their clients
			b.reopenPorts(ctx, rep.Current)
		}
	}
	return nil
}

// reopenPorts gives an old instance its ports without a health gate: its version was public before, and it may need them to pass the gate.
func (r *run) reopenPorts(ctx context.Context, i *inventory.Instance) {
	if err := r.router.ReopenPortsOf(ctx, i); err != nil {
		r.log(ctx, "could not open the ports of "+i.Name+" yet", map[string]any{"error": err.Error()})
	}
}

// closedPortsTexts says for the error of a health gate which ports the new version may have missed.
func (g *group) closedPortsTexts(ctx context.Context) []string {
	var (
		ports []string
		since time.Time
	)
	for _, r := range g.runs {
		if r.closedAt.IsZero() || r.keepsPorts || r.want.Ended {
			continue
		}
		for _, p := range r.want.App.Ports {
			ports = append(ports, p.ListenText()+"/"+p.Protocol)
		}
		since = cmp.Or(since, r.closedAt)
	}

	var facts []string
	if len(ports) > 0 {
		facts = append(facts, fmt.Sprintf("The published ports (%s) were closed to clients from %s on.",
			strings.Join(ports, ", "), since.UTC().Format("15:04:05 MST")))
	}
	if others := g.othersWithClosedPorts(ctx); len(others) > 0 {
		facts = append(facts, "Another update keeps the ports of "+inventory.Joined(others)+" closed.")
	}
	if len(facts) == 0 {
		return nil
	}
	return []string{strings.Join(facts, " ") + " If the new version needs such a port, see " + app.Manual + "guides/rollout-rules.md#closed-ports"}
}

func (g *group) othersWithClosedPorts(ctx context.Context) (names []string) {
	project, _ := inventory.ReadProject(ctx, g.runs[0].Incus, inventory.NoStates) // the error is useful without them
	for _, raw := range project.Instances {
		if raw.Config[launcher.ClosedKey] != "" && !g.has(raw.Config[app.KeyApp]) {
			names = append(names, raw.Name)
		}
	}
	return names
}
