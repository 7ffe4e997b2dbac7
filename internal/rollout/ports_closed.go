package rollout

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/network"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file takes the proxy devices of published ports away from the instances that an update stops, and gives them to the instances that serve
// afterwards. An instance that holds back its clients (hold.go) gets its NAT devices before it starts. Any other instance gets them only at the end,
// and so does each relay: a proxy device without NAT, whose connections reach an instance from its own loopback interface.
//
// In a run, r.closed means that the App's ports may be closed. A "kept" instance is one that the update doesn't replace. rep.Current is a replica's
// instance from before the update.

// admitNewPorts writes the firewall rules for newly published ports before the new instances start, so that the instances of the update can reach them.
// Otherwise the rules would be written only after the rollout.
func admitNewPorts(g *group, ctx context.Context) error {
	var services []string
	for _, n := range g.newInstances() {
		ports := n.run.want.App.Ports
		hasRules := n.rep.inheritsAddress() && slices.Equal(app.PortsOf(n.rep.Current.Config), ports)
		if !hasRules && len(ports) > 0 && n.run.startsWithPorts(n.rep) {
			services = append(services, n.run.appName)
		}
	}
	if len(services) == 0 {
		return nil
	}

	return failedTo("admit the new ports", retry.WhileTemporary(ctx, g.Clock, func() error {
		return network.AdmitPorts(ctx, g.Incus, g.first().site.Project, services)
	}))
}

// closePorts closes the App's published ports before its instances stop.
func closePorts(r *run, ctx context.Context) error {
	if r.staysOpen { // the service keeps running and serving during the update
		return nil
	}
	// Where possible, new connections wait during the downtime instead of being refused.
	h := holderOf(r)
	h.makeClientsWait(ctx, h.continuingInstances(func(rep *replica) *inventory.Instance { return rep.Current })...)

	r.closed = true
	r.closedAt = r.Clock.Now()
	switch {
	case r.keepsRunning && !slices.ContainsFunc(r.replicas, func(rep *replica) bool { return !r.startsWithPorts(rep) }):
		return failedTo("close its ports", r.router.ClosePortsExceptNAT(ctx))
	case r.keepsRunning:
		return failedTo("close its ports", r.router.ClosePortsAtOnce(ctx))
	}
	return failedTo("close its ports", r.router.ClosePorts(ctx))
}

// closeKeptPorts completes closePorts for the kept instances that have stopped, by removing their relays.
func closeKeptPorts(r *run, ctx context.Context) error {
	for _, rep := range r.replicas {
		if !r.closed || rep.Current == nil || rep.Creates() {
			continue
		}
		if err := r.router.CloseRelays(ctx, rep.Current); err != nil {
			return failedTo("close its ports", err)
		}
	}
	return nil
}

// startsWithPorts reports whether the instance that a replica has after the update may have its NAT devices before the update is final.
func (r *run) startsWithPorts(rep *replica) bool {
	return r.want.App.IsService() && r.isInJointRollout() && !r.want.Ended && (holderOf(r).holdOf(rep).Blocks || r.want.LetsClientsInEarly())
}

// forwardPortsEarly gives the stopped instance of a replica its NAT devices, if it may have them already.
func (r *run) forwardPortsEarly(ctx context.Context, rep *replica, instance string) error {
	if !r.startsWithPorts(rep) {
		return nil
	}
	return retry.WhileTemporary(ctx, r.Clock, func() error { return r.router.AddNATBeforeStart(ctx, instance) })
}

// openPorts lets the App's clients in: it switches the App's traffic to its serving instances and opens its published ports. A cancellation doesn't
// interrupt it.
func openPorts(r *run, ctx context.Context) error {
	err := uninterrupted(ctx, func(ctx context.Context) error {
		if err := holderOf(r).releaseAll(ctx); err != nil {
			return err
		}
		if err := r.forEachReplica(ctx, 1, plan.Replace, through(r, plan.Switching)); err != nil {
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
	mayBeOpen := b.group.commitSent || (b.closed && b.want.LetsClientsInEarly()) // openPorts runs right after the commit is sent
	if mayBeOpen {
		h := holderOf(b.run)
		h.makeClientsWait(ctx, h.continuingInstances(func(rep *replica) *inventory.Instance { return cmp.Or(rep.next.Seen, rep.Current) })...)
		_ = b.router.ClosePortsAtOnce(ctx) // a failure is harmless, because the instances are about to stop
	}
	return nil
}

func closePortsAgainUnlessRunningOn(b *rollback, ctx context.Context) error {
	if b.keepsRunning {
		return nil
	}
	return closePortsAgain(b, ctx)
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
		if r.closedAt.IsZero() || r.want.LetsClientsInEarly() || r.want.Ended {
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
	if slices.ContainsFunc(g.runs, func(r *run) bool { return len(r.want.Neighbours.Clients) > 0 && holderOf(r).blocksNeighbours() }) {
		facts = append(facts, "Other stacks could not reach the new version, even on its behalf.")
	}
	if others := g.othersWithClosedPorts(ctx); len(others) > 0 {
		facts = append(facts, "Another update holds back the clients of "+inventory.Joined(others)+".")
	}
	if len(facts) == 0 {
		return nil
	}
	return []string{strings.Join(facts, " ") + " If the new version needs that, see " + app.ManualURL + "guides/rollout-rules.md#clients-are-held-back"}
}

// othersWithClosedPorts returns the names of the instances outside the group whose clients another update holds back.
func (g *group) othersWithClosedPorts(ctx context.Context) (names []string) {
	project, _ := inventory.ReadProject(ctx, g.Incus, inventory.NoStates) // after an error, the hint just omits them
	for _, raw := range project.Instances {
		if launcher.ParseHold(raw.Config[launcher.HoldKey]).Blocks && !g.hasApp(raw.Config[app.KeyApp]) {
			names = append(names, raw.Name)
		}
	}
	return names
}
