package traffic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// forward implements the interface endpoint on a bridge. An endpoint is an App's stable address for clients. Here it consists of the App's rules (one per
// port) in an Incus network forward, and sends all connections to a single instance. A switch to another instance is not reliably in effect until
// confirm has run.
//
// In the embedded Endpoint, Want is the configured endpoint or nil, and id identifies its forward. "Former" endpoints are those that the App had at
// the start of the apply (Before), and that are no longer configured.
//
// Several Apps can share a network forward. An inventory.Listener is the whole Incus object, and an inventory.Forward is one App's part of it, that is, an
// endpoint as read from the server. e.listeners reads and writes the Incus objects, and edits only the rules of this App, e.listeners.owner.
type forward struct {
	*Endpoint
	isConfirmed bool             // whether confirm has succeeded since the latest switch
	lastRules   []inventory.Rule // the rules last written to the configured endpoint; nil if there was no write, or if it failed
}

// point sends new connections to the instance to. from is the instance that is being replaced, or nil to switch unconditionally.
func (e *forward) point(ctx context.Context, from, to *inventory.Instance) error {
	if from == nil {
		return e.switchTo(ctx, to)
	}
	return e.redirect(ctx, from, to)
}

// release makes sure that the switch away from an instance has taken effect.
func (e *forward) release(ctx context.Context, _ *inventory.Instance) error { return e.confirm(ctx) }

// withdraw and rejoin do nothing, because a forward has only one target, which point changes.
func (*forward) withdraw(context.Context, []*inventory.Instance) error { return nil }

func (*forward) rejoin(context.Context, *inventory.Instance) error { return nil }

// commit ends a rollout: it deletes the former endpoints, and confirms the latest switch.
func (e *forward) commit(ctx context.Context) error {
	if err := e.deleteFormer(ctx); err != nil {
		return err
	}
	return e.confirmSwitch(ctx)
}

func (e *forward) delete(ctx context.Context) error {
	e.lastRules = nil
	return e.Endpoint.delete(ctx)
}

// repair switches the endpoint to a running instance if its target is gone or stopped.
func (e *forward) repair(ctx context.Context, a inventory.App) error {
	f, exists := e.current() // the configured endpoint as it was when the apply began
	if !exists || f.Serves(a) {
		return nil
	}
	for _, key := range a.Keys() {
		if active := a.Replicas[key].Active; active != nil && active.Running() && active.AddressFor(f.ListenAddress) != "" {
			if err := e.switchTo(ctx, active); err != nil {
				return err
			}
			return e.confirmSwitch(ctx) // confirm now, because the previous target may be a leftover of an interrupted apply that is about to be deleted
		}
	}
	return nil
}

// switchTo switches the endpoint to an instance. It creates the endpoint if it is missing, except in a rollback.
func (e *forward) switchTo(ctx context.Context, to *inventory.Instance) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.mayCreate(to) {
		return nil
	}
	address, err := e.addressOf(to)
	if err != nil {
		return err
	}
	action := "switch endpoint " + e.id().Address + " to " + to.Name
	if _, existed := e.current(); !existed && !e.created {
		action = "create endpoint " + e.id().Address + " for " + to.Name
	}
	return e.setRules(ctx, action, rulesFor(e.ports(to), address), to)
}

// setRules replaces the App's rules in the configured endpoint. action describes the change for the log, and serving lists the instances that get
// traffic through it. The caller must hold e.mu.
func (e *forward) setRules(ctx context.Context, action string, rules []inventory.Rule, serving ...*inventory.Instance) error {
	sent, err := e.edit(ctx, e.id(), action, func([]inventory.Rule) []inventory.Rule { return rules }, serving...)
	if sent {
		e.isConfirmed, e.lastRules = false, nil
	}
	if err == nil && (sent || e.lastRules != nil) { // if this apply has written nothing yet, lastRules stays nil, so that confirm has nothing to repeat
		e.lastRules = rules
	}
	return err
}

// rulesFor returns the rules that forward ports to an address.
func rulesFor(ports []app.Port, address string) (all []inventory.Rule) {
	for _, port := range ports {
		to := inventory.Target{Address: address, Port: strconv.Itoa(port.Target)}
		all = append(all, inventory.Rule{Protocol: port.Protocol, Port: strconv.Itoa(port.Listen), Targets: []inventory.Target{to}})
	}
	return all
}

// redirect switches the endpoint from a replaced instance to its successor, unless the endpoint points to a third, running instance. Endpoints that
// were removed from the configuration are switched too, because they must work until the rollout is complete.
func (e *forward) redirect(ctx context.Context, from, to *inventory.Instance) error {
	for _, f := range e.former() {
		if err := e.redirectFormer(ctx, f.Listener(), from, to); err != nil {
			return fmt.Errorf("could not update the previous endpoint %s: %w", f.ListenAddress, err)
		}
	}
	if e.Want == nil {
		return nil
	}

	have, err := e.listeners.read(ctx, e.id())
	if err != nil || !have.Has(e.listeners.owner) {
		return err // a missing endpoint is created at the end of the apply
	}

	target := have.Forward(e.listeners.owner).Target
	pointsToThirdInstance := !e.hasAddress(from, target, have.Address) && e.instanceWithAddress(target, have.Address) != ""
	if pointsToThirdInstance {
		return nil
	}
	return e.switchTo(ctx, to)
}

// instanceWithAddress returns the name of the instance that had the IP address target when this apply switched to it, or else when the apply began. It
// returns "" if there is none. listen is the endpoint's address, which selects the IP version.
func (e *forward) instanceWithAddress(target, listen string) string {
	e.mu.Lock()
	defer e.mu.Unlock()
	if name := e.served[target]; name != "" { // this apply has switched to that address
		return name
	}
	for _, i := range e.Before.Instances() {
		if i.Running() && i.AddressFor(listen) == target {
			return i.Name
		}
	}
	return ""
}

// hasAddress reports whether target is the IP address of i. Incus shows no address for an instance that has crashed, so its last known address
// counts in that case.
func (e *forward) hasAddress(i *inventory.Instance, target, listen string) bool {
	return target != "" && (target == i.AddressFor(listen) || (i.AddressFor(listen) == "" && e.instanceWithAddress(target, listen) == i.Name))
}

// redirectFormer switches an endpoint that is no longer configured to the instance to, if it points to the instance from.
func (e *forward) redirectFormer(ctx context.Context, at inventory.ListenerID, from, to *inventory.Instance) error {
	have, err := e.listeners.read(ctx, at)
	address := to.AddressFor(at.Address)
	if err != nil || address == "" || !e.hasAddress(from, have.Forward(e.listeners.owner).Target, at.Address) {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.isConfirmed = false
	_, err = e.edit(ctx, at, "switch former endpoint "+at.Address+" to "+to.Name, func(ours []inventory.Rule) []inventory.Rule {
		for _, rule := range ours {
			for n := range rule.Targets {
				rule.Targets[n].Address = address
			}
		}
		return ours
	})
	return err
}

// confirmSwitch calls confirm if this apply has switched an endpoint.
func (e *forward) confirmSwitch(ctx context.Context) error {
	if !e.wasSwitched() {
		return nil
	}
	return e.confirm(ctx)
}

// drained is called after the connections of an old instance have finished. It confirms the switch again, because another process may have made
// Incus apply outdated forwards in the meantime.
func (e *forward) drained(ctx context.Context) error {
	e.mu.Lock()
	e.isConfirmed = false
	e.mu.Unlock()
	return e.confirm(ctx)
}

// confirm makes sure that a switch takes effect. If two forwards of a network change concurrently, Incus 6.0.4 may store a change but not apply it
// until the next write. confirm triggers that write, after a delay that avoids the same race.
func (e *forward) confirm(ctx context.Context) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.isConfirmed {
		return nil
	}
	// awaitSwitch releases e.mu while it waits, so another goroutine may confirm the switch first.
	if err := e.awaitSwitch(ctx, retry.LateForward); err != nil || e.isConfirmed {
		return err
	}

	// Write the rules again if they have changed: a provider with another lock_project doesn't see our lock, and may have put the previous rules back.
	if e.lastRules != nil {
		if err := e.setRules(ctx, "switch endpoint "+e.id().Address+" again", e.lastRules); err != nil {
			return err
		}
	}

	// One write for each network is enough, because Incus then applies all forwards of that network.
	all, err := e.all(ctx)
	for _, f := range slices.CompactFunc(all, func(a, b inventory.Forward) bool { return a.Network == b.Network }) {
		if isLoadBalancer := f.Balanced; err == nil && !isLoadBalancer {
			err = e.listeners.reapply(ctx, f.Listener())
		}
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not update the endpoint's network forward: %w", err)
	}
	e.isConfirmed = true
	return nil
}

// leadsTo reports whether any of the App's forwards points to an instance.
func (e *forward) leadsTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	all, err := e.all(ctx)
	return slices.ContainsFunc(all, func(f inventory.Forward) bool { return e.hasAddress(i, f.Target, f.ListenAddress) }), err
}
