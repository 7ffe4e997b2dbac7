package traffic

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// lateBalancer is how long OVN may take to apply a change of a load balancer. Incus doesn't wait for that, and can't be asked.
const lateBalancer = 3 * time.Second

// balancer is an endpoint on an OVN network: a load balancer over all running replicas. OVN leaves out those that fail its health check.
type balancer struct{ *Endpoint }

// side is one of the App's load balancers: the configured one, or a former one.
type side struct {
	inventory.ListenerID
	ports func(*inventory.Instance) []app.Port
}

func (b balancer) sides() (all []side) {
	for _, f := range b.former() {
		all = append(all, side{f.Listener(), func(*inventory.Instance) []app.Port { return f.Ports }})
	}
	if b.Want != nil {
		all = append(all, side{b.id(), b.ports})
	}
	return all
}

// change edits the rules of all sides. It creates the configured endpoint only if create is set. An instance that loses its ports is
// drained until it has stopped; see inventory.Draining.
func (b balancer) change(
	ctx context.Context, doing string, create bool, serving []*inventory.Instance, change func(side, []inventory.Rule) []inventory.Rule,
) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	runs, err := b.running(ctx)
	if err != nil {
		return err
	}
	for _, s := range b.sides() {
		_, existed := b.current()
		create := create && s.ListenerID == b.id()
		if s.ListenerID == b.id() && !existed && !b.created && !create {
			continue
		}
		_, err := b.edit(ctx, s.ListenerID, fmt.Sprintf("load balancer %s: %s", s.Address, doing), func(ours []inventory.Rule) []inventory.Rule {
			if len(ours) == 0 && !create {
				return nil
			}
			return withDraining(ours, runs, func(ours []inventory.Rule) []inventory.Rule { return change(s, ours) })
		}, serving...)
		if err != nil {
			return fmt.Errorf("could not update the load balancer %s: %w", s.Address, err)
		}
	}
	return nil
}

// running returns a function that reports whether the instance of a target runs, or may run on an offline node.
func (b balancer) running(ctx context.Context) (func(inventory.Target) bool, error) {
	reader := b.Reader
	reader.States = inventory.NoStates
	a, err := reader.List(ctx, b.Before.Name)
	all := slices.DeleteFunc(a.Instances(), func(i *inventory.Instance) bool { return !i.Running() })
	return backendOf(append(all, unreachable(a)...)...), err
}

func (b balancer) point(ctx context.Context, from, to *inventory.Instance) error {
	if b.Want != nil {
		if _, err := b.addressOf(to); err != nil {
			return err
		}
	}
	if from == nil {
		return b.refill(ctx, to)
	}
	return b.change(ctx, "replace "+from.Name+" with "+to.Name, false, []*inventory.Instance{to}, func(s side, ours []inventory.Rule) []inventory.Rule {
		return b.with(s, without(ours, backendOf(from, to)), to)
	})
}

func (b balancer) repair(ctx context.Context, a inventory.App) error {
	if err := b.fill(ctx, a, nil); err != nil {
		return err
	}
	return b.await(ctx) // a leftover candidate may be deleted next
}

// confirmSwitch ends a rollout. It removes the drained instances, and adds those again that a failed rollout has only withdrawn.
func (b balancer) confirmSwitch(ctx context.Context) error { return b.refill(ctx, nil) }

// refill is fill with the instances as they are now.
func (b balancer) refill(ctx context.Context, also *inventory.Instance) error {
	a, err := b.Reader.List(ctx, b.Before.Name)
	if err != nil {
		return err
	}
	a.Keep(b.Before.Type)
	return b.fill(ctx, a, also)
}

// fill makes the running replicas of a the backends, except for the instances that this apply has withdrawn. also, if not nil, stands for
// its replica. Two kinds of backends stay: those on offline nodes, and a running one whose replica has no other instance to offer.
func (b balancer) fill(ctx context.Context, a inventory.App, also *inventory.Instance) error {
	overrides := b.listeners.Process.currentOverrides()
	usable := func(i *inventory.Instance) bool {
		member, known := overrides[i.Name]
		return i.Running() && (member || !known)
	}
	var serving, staying []*inventory.Instance
	if also != nil {
		serving = append(serving, also)
	}
	for _, key := range a.Keys() {
		switch r := a.Replicas[key]; {
		case also != nil && also.Tags.Replica == key:
		case r.Active != nil && usable(r.Active) && len(r.Active.Addresses()) > 0:
			serving = append(serving, r.Active)
		default:
			staying = append(staying, slices.DeleteFunc(r.Instances(), func(i *inventory.Instance) bool { return !usable(i) })...)
		}
	}
	stays := backendOf(append(staying, unreachable(a)...)...)
	b.mu.Lock()
	create := also != nil && b.mayCreate(also)
	b.mu.Unlock()
	return b.change(ctx, "use all running replicas", create, serving, func(s side, ours []inventory.Rule) []inventory.Rule {
		ours = without(ours, func(t inventory.Target) bool { return !stays(t) })
		for _, i := range serving {
			ours = b.with(s, ours, i)
		}
		if used := slices.DeleteFunc(slices.Clone(ours), func(r inventory.Rule) bool { return len(r.Targets) == 0 }); len(used) > 0 {
			return used
		}
		return ours // the ports stay reserved
	})
}

// withdraw removes backends. If others remain, it waits until they get all new connections.
func (b balancer) withdraw(ctx context.Context, instances []*inventory.Instance) error {
	var names []string
	for _, i := range instances {
		names = append(names, i.Name)
	}
	others := false
	err := b.change(ctx, "remove "+inventory.Joined(names), false, nil, func(_ side, ours []inventory.Rule) []inventory.Rule {
		ours = without(ours, backendOf(instances...))
		others = others || slices.ContainsFunc(ours, func(r inventory.Rule) bool { return len(r.Targets) > 0 })
		return ours
	})
	if err != nil || !others {
		return err
	}
	return b.await(ctx)
}

func (b balancer) rejoin(ctx context.Context, i *inventory.Instance) error {
	return b.change(ctx, "add "+i.Name, false, []*inventory.Instance{i}, func(s side, ours []inventory.Rule) []inventory.Rule { return b.with(s, ours, i) })
}

func (b balancer) release(ctx context.Context, i *inventory.Instance) error {
	return b.withdraw(ctx, []*inventory.Instance{i})
}

func (b balancer) commit(ctx context.Context) error {
	if err := b.deleteFormer(ctx); err != nil {
		return err
	}
	return b.await(ctx)
}

func (balancer) drained(context.Context) error { return nil }

func (b balancer) await(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitSwitch(ctx, lateBalancer)
}

func (b balancer) leadsTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	all, err := b.all(ctx)
	return slices.ContainsFunc(all, func(f inventory.Forward) bool { return slices.Contains(f.Backends, i.AddressFor(f.ListenAddress)) }), err
}
