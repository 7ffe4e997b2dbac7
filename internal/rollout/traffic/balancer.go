package traffic

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// balancerDelay is how long OVN may take to apply a change of a load balancer. Incus neither waits for that nor reports when it is done.
const balancerDelay = 3 * time.Second

// balancer implements an App's endpoint, its stable address, on an OVN network: as a load balancer over all running replicas. OVN itself skips the
// replicas that fail OVN's health check. In the embedded Endpoint, Want is the configured endpoint or nil, and Before is the App at the start of the apply.
//
// Several Apps can share a load balancer, so the methods edit only this App's rules ("ours"). A rule is a listen port with its targets (backends).
//
// The types of package inventory serve both load balancers and Incus's network forwards. In this file, a Listener is a whole load balancer, and a Forward
// is the App's part of it.
type balancer struct{ *Endpoint }

// balancerAddress is one of the App's load balancers. If the listen address changes, the App has several during the rollout, because the former load
// balancer must keep working until the rollout is complete.
type balancerAddress struct {
	inventory.ListenerID
	ports func(*inventory.Instance) []app.Port // returns the ports to forward to an instance
}

// addresses returns the App's former load balancers, followed by the configured one.
func (b balancer) addresses() (all []balancerAddress) {
	for _, f := range b.former() {
		all = append(all, balancerAddress{f.Listener(), func(*inventory.Instance) []app.Port { return f.Ports }})
	}
	if b.Want != nil {
		configuredID := b.id()
		all = append(all, balancerAddress{configuredID, b.ports})
	}
	return all
}

// neverCreate, as the argument mayCreate of editAll, makes it change only load balancers that exist.
const neverCreate = false

// editAll applies change to the App's rules in each of its load balancers. It creates the configured load balancer only if mayCreate is set. action
// describes the change for the log, and serving lists the instances that get traffic through it. An instance that is removed from the rules keeps
// its open connections until it has stopped, because withDraining moves it to a rule that no client uses.
func (b balancer) editAll(
	ctx context.Context, action string, mayCreate bool, serving []*inventory.Instance, change func(balancerAddress, []inventory.Rule) []inventory.Rule,
) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	isRunning, err := b.runningTargets(ctx)
	if err != nil {
		return err
	}

	for _, lb := range b.addresses() {
		isConfigured := lb.ListenerID == b.id()
		_, existedBeforeApply := b.current()
		create := mayCreate && isConfigured
		if isConfigured && !existedBeforeApply && !b.created && !create {
			continue // the configured load balancer doesn't exist yet
		}

		_, err := b.edit(ctx, lb.ListenerID, fmt.Sprintf("load balancer %s: %s", lb.Address, action), func(ours []inventory.Rule) []inventory.Rule {
			if len(ours) == 0 && !create { // the App has no part in this load balancer, and must not get one
				return nil
			}
			return withDraining(ours, isRunning, func(ours []inventory.Rule) []inventory.Rule { return change(lb, ours) })
		}, serving...)
		if err != nil {
			return fmt.Errorf("could not update the load balancer %s: %w", lb.Address, err)
		}
	}
	return nil
}

// runningTargets returns a function that reports whether the instance of a target is running, or may be running on an offline node.
func (b balancer) runningTargets(ctx context.Context) (func(inventory.Target) bool, error) {
	reader := b.Reader
	reader.States = inventory.NoStates
	a, err := reader.List(ctx, b.Before.Name)
	all := slices.DeleteFunc(a.Instances(), func(i *inventory.Instance) bool { return !i.Running() })
	return isTargetOf(append(all, offlineInstances(a)...)...), err
}

// point replaces one backend (from) with another (to). If from is nil, it makes all running replicas the backends, and uses to in
// place of the active instance of the same replica.
func (b balancer) point(ctx context.Context, from, to *inventory.Instance) error {
	if b.Want != nil {
		if _, err := b.addressOf(to); err != nil { // it needs an address of the load balancer's IP version
			return err
		}
	}
	if from == nil {
		return b.readAndSyncBackends(ctx, to)
	}

	action := "replace " + from.Name + " with " + to.Name
	return b.editAll(ctx, action, neverCreate, []*inventory.Instance{to}, func(lb balancerAddress, ours []inventory.Rule) []inventory.Rule {
		return b.withBackend(lb, withoutTargets(ours, isTargetOf(from, to)), to)
	})
}

// repair makes the running instances of a, the App's current state, the backends.
func (b balancer) repair(ctx context.Context, a inventory.App) error {
	if err := b.syncBackends(ctx, a, nil); err != nil {
		return err
	}
	return b.awaitApplied(ctx) // the caller may next delete a former backend, left over from an interrupted apply
}

// confirmSwitch is called at the end of a rollout. It removes the drained instances, and adds back those that a failed rollout had withdrawn.
func (b balancer) confirmSwitch(ctx context.Context) error { return b.readAndSyncBackends(ctx, nil) }

// readAndSyncBackends reads the App's instances from the server, and calls syncBackends with them.
func (b balancer) readAndSyncBackends(ctx context.Context, preferred *inventory.Instance) error {
	a, err := b.Reader.List(ctx, b.Before.Name)
	if err != nil {
		return err
	}
	a.Keep(b.Before.Type) // drop instances of another App type, which belong to another resource with the same name
	return b.syncBackends(ctx, a, preferred)
}

// syncBackends makes the running, active instances of a the backends, except those that this apply has withdrawn. If preferred is not nil, it is
// used instead of the active instance of its replica. Two kinds of existing backends are left in place: those on offline nodes, and a running
// instance whose replica has no usable active instance.
func (b balancer) syncBackends(ctx context.Context, a inventory.App, preferred *inventory.Instance) error {
	overrides := b.listeners.Process.currentOverrides() // by instance name: false if an apply has withdrawn the instance
	isUsable := func(i *inventory.Instance) bool {
		included, overridden := overrides[i.Name]
		return i.Running() && (included || !overridden)
	}

	var serving, staying []*inventory.Instance
	if preferred != nil {
		serving = append(serving, preferred)
	}
	for _, key := range a.Keys() {
		switch r := a.Replicas[key]; {
		case preferred != nil && preferred.Tags.Replica == key: // already added above
		case r.Active != nil && isUsable(r.Active) && len(r.Active.Addresses()) > 0:
			serving = append(serving, r.Active)
		default:
			staying = append(staying, slices.DeleteFunc(r.Instances(), func(i *inventory.Instance) bool { return !isUsable(i) })...)
		}
	}
	stays := isTargetOf(append(staying, offlineInstances(a)...)...)

	b.mu.Lock()
	create := preferred != nil && b.mayCreate(preferred) // a rollback must not create a load balancer that didn't exist before
	b.mu.Unlock()

	return b.editAll(ctx, "use all running replicas", create, serving, func(lb balancerAddress, ours []inventory.Rule) []inventory.Rule {
		ours = withoutTargets(ours, func(t inventory.Target) bool { return !stays(t) })
		for _, i := range serving {
			ours = b.withBackend(lb, ours, i)
		}
		if used := slices.DeleteFunc(slices.Clone(ours), func(r inventory.Rule) bool { return len(r.Targets) == 0 }); len(used) > 0 {
			return used
		}
		return ours // no backend is left, but the empty rules keep the ports reserved
	})
}

// withdraw removes instances from the backends. If other backends remain, it waits until OVN sends all new connections to them.
func (b balancer) withdraw(ctx context.Context, instances []*inventory.Instance) error {
	var names []string
	for _, i := range instances {
		names = append(names, i.Name)
	}

	othersRemain := false
	err := b.editAll(ctx, "remove "+inventory.Joined(names), neverCreate, nil, func(_ balancerAddress, ours []inventory.Rule) []inventory.Rule {
		ours = withoutTargets(ours, isTargetOf(instances...))
		othersRemain = othersRemain || slices.ContainsFunc(ours, func(r inventory.Rule) bool { return len(r.Targets) > 0 })
		return ours
	})
	if err != nil || !othersRemain {
		return err
	}
	return b.awaitApplied(ctx)
}

// rejoin adds an instance back to the backends.
func (b balancer) rejoin(ctx context.Context, i *inventory.Instance) error {
	return b.editAll(ctx, "add "+i.Name, neverCreate, []*inventory.Instance{i}, func(lb balancerAddress, ours []inventory.Rule) []inventory.Rule {
		return b.withBackend(lb, ours, i)
	})
}

// release removes one instance from the backends.
func (b balancer) release(ctx context.Context, i *inventory.Instance) error {
	return b.withdraw(ctx, []*inventory.Instance{i})
}

// commit deletes the load balancers that are no longer configured, and waits until the latest change has taken effect.
func (b balancer) commit(ctx context.Context) error {
	if err := b.deleteFormer(ctx); err != nil {
		return err
	}
	return b.awaitApplied(ctx)
}

// drained is called after the connections of an old instance have finished. A load balancer has nothing to do then.
func (balancer) drained(context.Context) error { return nil }

// awaitApplied waits until OVN has had time to apply the latest change.
func (b balancer) awaitApplied(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitSwitch(ctx, balancerDelay)
}

// leadsTo reports whether an instance is a backend of any of the App's load balancers.
func (b balancer) leadsTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	all, err := b.all(ctx)
	return slices.ContainsFunc(all, func(f inventory.Forward) bool { return slices.Contains(f.Backends, i.AddressFor(f.ListenAddress)) }), err
}
