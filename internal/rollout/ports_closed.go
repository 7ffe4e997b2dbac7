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

// While an update stops Apps together, their published ports stay closed to clients until all health gates have passed, because a rollback would
// discard what clients write. This file closes and reopens the ports.
//
// Software often needs a published port in order to start, so the ports stay reachable from "gated" instances: those that an update has started and
// that have no clients yet. A tag on each instance (launcher.ClosedPorts) lists its closed ports and the addresses that may still reach them.
//
// In a run, r.closed means that the App's ports may be closed. The exception to closing is r.keepsPorts: the old instance passes its NAT rules on to the
// new one, which gets clients as soon as it listens. That is unrelated to a "kept" instance, which is one that the update doesn't replace. A relay is a proxy
// device that carries a published port's connections without NAT. rep.Current is a replica's instance from before the update.

// maxClosedRange is the size of the largest port range that stays reachable from gated instances. It is limited because each port needs a rule.
const maxClosedRange = 32

// admitNewPorts writes the firewall rules for newly published ports before the new instances start, so that gated instances can reach the ports.
// Otherwise the rules would be written only after the rollout. It runs once for the whole group.
func admitNewPorts(lead *run, ctx context.Context) error {
	var services []string
	for _, n := range lead.group.newInstances() {
		ports := n.run.want.App.Ports
		hasRules := n.rep.inheritsAddress() && slices.Equal(app.PortsOf(n.rep.Current.Config), ports)
		if !hasRules && n.run.closedPortsTag(n.rep) != "" {
			services = append(services, n.run.appName)
		}
	}
	if len(services) == 0 {
		return nil
	}

	return failedTo("admit the new ports", retry.WhileTemporary(ctx, lead.Clock, func() error {
		return network.AdmitPorts(ctx, lead.Incus, lead.site.Project, services)
	}))
}

// closePorts closes the App's published ports before its instances stop.
func closePorts(r *run, ctx context.Context) error {
	if r.want.StaysOpen { // the service keeps running and serving during the update
		return nil
	}
	// Where possible, new connections wait during the downtime instead of being refused.
	r.makeClientsWait(ctx, r.continuingInstances(func(rep *replica) *inventory.Instance { return rep.Current })...)

	r.closed = true
	r.closedAt = r.Clock.Now()
	r.keepsPorts = r.mayKeepPorts()
	if r.keepsPorts {
		return failedTo("close its ports", r.router.ClosePortsExceptNAT(ctx))
	}
	// Also cut the open connections, because the App keeps running and its volumes may be snapshotted before closeKeptPorts runs.
	if r.want.KeepsRunning && len(r.want.App.Volumes) > 0 {
		return failedTo("close its ports", r.router.ClosePortsAtOnce(ctx))
	}
	return failedTo("close its ports", r.router.ClosePorts(ctx))
}

// closeKeptPorts completes closePorts for the instances that are not replaced, once the others have stopped. It cuts their remaining connections,
// and tags them so that gated instances can still reach their ports.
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
		obeysTag := container.CanHoldClients(i.Config) // the instance has the process on the server that turns the tag into firewall rules
		if tag == "" || rep.Action == plan.Remove || !obeysTag {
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

// closedPortsTag returns the value of launcher.ClosedKey, which lists the closed ports and the gated addresses, for the instance that a replica has
// after the update. It returns "" if the instance needs no such tag.
func (r *run) closedPortsTag(rep *replica) string {
	closed := launcher.ClosedPorts{Address: r.addressOf(rep)}
	isServiceWithPorts := len(r.want.App.Ports) > 0 && r.want.App.IsService()
	staysStopped := r.want.Ended
	if !isServiceWithPorts || !closed.Address.Is4() || staysStopped || r.mayKeepPorts() {
		return ""
	}

	// An instance that has ports is listed as gated only in its own tag, so that it stops being gated when its own ports open.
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

// addressOf returns the fixed address that a replica has after the update, or the zero value if it has none.
func (r *run) addressOf(rep *replica) netip.Addr {
	return cmp.Or(rep.spot.Address, inventory.FixedAddress(r.want.App.Devices))
}

// isGated reports whether the App's instances start without clients. That is not true of instances that keep running, which may have open
// connections, or of instances on the LAN, which clients reach without a published port.
func (r *run) isGated() bool {
	return !r.want.KeepsRunning && !r.want.Stopped && r.want.App.Container.Options.Network.LAN == nil
}

// gatedWithoutPorts returns the IPv4 addresses of the group's gated instances that publish no ports, and so have no tag of their own.
func (g *group) gatedWithoutPorts() (all []netip.Addr) {
	for _, r := range g.runs {
		stopsTogether := g.isJoint()
		if !stopsTogether || !r.isGated() || len(r.want.App.Ports) > 0 {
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

// openPorts switches the App's traffic to its serving instances and opens its published ports. A cancellation doesn't interrupt it.
func openPorts(r *run, ctx context.Context) error {
	err := uninterrupted(ctx, func(ctx context.Context) error {
		if err := r.forEachReplica(ctx, 1, plan.Replace, through(r, plan.SwitchTraffic)); err != nil {
			return err
		}
		if !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return rep.serving() != nil }) {
			return nil
		}
		r.router.Announce(ctx) // send the addresses to dependent Apps
		if err := r.pointEndpointAtFirst(ctx); err != nil {
			return failedTo("switch the endpoint to an instance", err)
		}
		return failedTo("open its ports", r.router.OpenPorts(ctx))
	})
	r.closed = err != nil // after an error, some ports may still be closed
	return err
}

// closePortsAgain closes the App's ports at the start of a rollback if they may be open, including the ports of instances that are not replaced.
// rollback.end reopens them.
func closePortsAgain(b *rollback, ctx context.Context) error {
	mayBeOpen := b.group.commitSent || b.keepsPorts // openPorts runs right after the commit is sent
	if mayBeOpen {
		b.makeClientsWait(ctx, b.continuingInstances(func(rep *replica) *inventory.Instance { return cmp.Or(rep.next.Seen, rep.Current) })...)
		_ = b.router.ClosePortsAtOnce(ctx) // a failure is harmless, because the instances are about to stop
	}
	return nil
}

// reopenRunning opens the ports of the instances that a rollback doesn't restart, because the old versions may need them to start.
func reopenRunning(b *rollback, ctx context.Context) error {
	for _, rep := range b.replicas {
		keptRunning := rep.Current != nil && rep.Current.Running() && !rep.paused && !rep.requested.stop // paused: stopped, but not replaced
		if b.closed && keptRunning {
			// Closing the relays first releases the clients that were made to wait. The ports are reopened even if that fails.
			_ = b.router.CloseRelays(ctx, rep.Current)
			b.reopenPorts(ctx, rep.Current)
		}
	}
	return nil
}

// reopenPorts opens the ports of an old instance without waiting for its health gate. Its version was public before, and it may need the ports to
// pass the gate.
func (r *run) reopenPorts(ctx context.Context, i *inventory.Instance) {
	if err := r.router.ReopenPortsOf(ctx, i); err != nil {
		r.log(ctx, "could not open the ports of "+i.Name+" yet", map[string]any{"error": err.Error()})
	}
}

// closedPortsTexts returns a hint for the error of a failed health gate. The hint lists the closed ports, because the new version may have needed
// one of them.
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
	return []string{strings.Join(facts, " ") + " If the new version needs such a port, see " + app.ManualURL + "guides/rollout-rules.md#closed-ports"}
}

// othersWithClosedPorts returns the names of the instances outside the group whose ports another update keeps closed.
func (g *group) othersWithClosedPorts(ctx context.Context) (names []string) {
	project, _ := inventory.ReadProject(ctx, g.runs[0].Incus, inventory.NoStates) // after an error, the hint just omits them
	for _, raw := range project.Instances {
		if raw.Config[launcher.ClosedKey] != "" && !g.hasApp(raw.Config[app.KeyApp]) {
			names = append(names, raw.Name)
		}
	}
	return names
}
