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

// balancer implements the interface endpoint on an OVN network, as a load balancer over all running replicas. OVN itself skips the replicas that
// fail its health check.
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
		all = append(all, balancerAddress{b.id(), b.ports})
	}
	return all
}

// editAll applies change to the App's rules in each of its load balancers. It creates the configured load balancer only if create is set. action
// describes the change for the log, and serving lists the instances that get traffic through it. An instance that is removed from the rules keeps
// its open connections until it has stopped; see withDraining.
func (b balancer) editAll(
	ctx context.Context, action string, create bool, serving []*inventory.Instance, change func(balancerAddress, []inventory.Rule) []inventory.Rule,
) error {
	b.mu.Lock()
	defer b.mu.Unlock()

	isRunning, err := b.runningTargets(ctx)
	if err != nil {
		return err
	}

	for _, lb := range b.addresses() {
		_, existed := b.current()
		create := create && lb.ListenerID == b.id()
		if lb.ListenerID == b.id() && !existed && !b.created && !create {
			continue // the configured load balancer doesn't exist yet
		}

		_, err := b.edit(ctx, lb.ListenerID, fmt.Sprintf("load balancer %s: %s", lb.Address, action), func(ours []inventory.Rule) []inventory.Rule {
			if len(ours) == 0 && !create {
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

// point replaces the backend from with to. If from is nil, it makes all running replicas the backends, with to for its replica.
func (b balancer) point(ctx context.Context, from, to *inventory.Instance) error {
	if b.Want != nil {
		if _, err := b.addressOf(to); err != nil {
			return err
		}
	}
	if from == nil {
		return b.readAndSyncBackends(ctx, to)
	}

	action := "replace " + from.Name + " with " + to.Name
	return b.editAll(ctx, action, false, []*inventory.Instance{to}, func(lb balancerAddress, ours []inventory.Rule) []inventory.Rule {
		return b.withBackend(lb, withoutTargets(ours, isTargetOf(from, to)), to)
	})
}

func (b balancer) repair(ctx context.Context, a inventory.App) error {
	if err := b.syncBackends(ctx, a, nil); err != nil {
		return err
	}
	return b.awaitApplied(ctx) // a leftover candidate may be deleted next
}

// confirmSwitch is called at the end of a rollout. It removes the drained instances, and adds back those that a failed rollout had withdrawn.
func (b balancer) confirmSwitch(ctx context.Context) error { return b.readAndSyncBackends(ctx, nil) }

// readAndSyncBackends reads the App's instances from the server, and calls syncBackends with them.
func (b balancer) readAndSyncBackends(ctx context.Context, preferred *inventory.Instance) error {
	a, err := b.Reader.List(ctx, b.Before.Name)
	if err != nil {
		return err
	}
	a.Keep(b.Before.Type)
	return b.syncBackends(ctx, a, preferred)
}

// syncBackends makes the running, active instances of a the backends, except those that this apply has withdrawn. If preferred is not nil, it is
// used instead of the active instance of its replica. Two kinds of existing backends are left in place: those on offline nodes, and a running
// instance whose replica has no usable active instance.
func (b balancer) syncBackends(ctx context.Context, a inventory.App, preferred *inventory.Instance) error {
	overrides := b.listeners.Process.currentOverrides()
	usable := func(i *inventory.Instance) bool {
		included, overridden := overrides[i.Name]
		return i.Running() && (included || !overridden)
	}

	var serving, staying []*inventory.Instance
	if preferred != nil {
		serving = append(serving, preferred)
	}
	for _, key := range a.Keys() {
		switch r := a.Replicas[key]; {
		case preferred != nil && preferred.Tags.Replica == key:
		case r.Active != nil && usable(r.Active) && len(r.Active.Addresses()) > 0:
			serving = append(serving, r.Active)
		default:
			staying = append(staying, slices.DeleteFunc(r.Instances(), func(i *inventory.Instance) bool { return !usable(i) })...)
		}
	}
	stays := isTargetOf(append(staying, offlineInstances(a)...)...)

	b.mu.Lock()
	create := preferred != nil && b.mayCreate(preferred)
	b.mu.Unlock()

	return b.editAll(ctx, "use all running replicas", create, serving, func(s balancerAddress, ours []inventory.Rule) []inventory.Rule {
		ours = withoutTargets(ours, func(t inventory.Target) bool { return !stays(t) })
		for _, i := range serving {
			ours = b.withBackend(s, ours, i)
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
	err := b.editAll(ctx, "remove "+inventory.Joined(names), false, nil, func(_ balancerAddress, ours []inventory.Rule) []inventory.Rule {
		ours = withoutTargets(ours, isTargetOf(instances...))
		othersRemain = othersRemain || slices.ContainsFunc(ours, func(r inventory.Rule) bool { return len(r.Targets) > 0 })
		return ours
	})
	if err != nil || !othersRemain {
		return err
	}
	return b.awaitApplied(ctx)
}

func (b balancer) rejoin(ctx context.Context, i *inventory.Instance) error {
	return b.editAll(ctx, "add "+i.Name, false, []*inventory.Instance{i}, func(lb balancerAddress, ours []inventory.Rule) []inventory.Rule {
		return b.withBackend(lb, ours, i)
	})
}

func (b balancer) release(ctx context.Context, i *inventory.Instance) error {
	return b.withdraw(ctx, []*inventory.Instance{i})
}

func (b balancer) commit(ctx context.Context) error {
	if err := b.deleteFormer(ctx); err != nil {
		return err
	}
	return b.awaitApplied(ctx)
}

func (balancer) drained(context.Context) error { return nil }

// awaitApplied waits until OVN has had time to apply the latest change.
func (b balancer) awaitApplied(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitSwitch(ctx, balancerDelay)
}

func (b balancer) leadsTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	all, err := b.all(ctx)
	return slices.ContainsFunc(all, func(f inventory.Forward) bool { return slices.Contains(f.Backends, i.AddressFor(f.ListenAddress)) }), err
}
