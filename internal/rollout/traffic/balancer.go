package traffic

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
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

// change edits the rules of all sides. It creates the configured endpoint only if create is set.
func (b balancer) change(
	ctx context.Context, doing string, create bool, serving []*inventory.Instance, change func(side, []inventory.Rule) []inventory.Rule,
) error {
	b.mu.Lock()
	defer b.mu.Unlock()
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
			return change(s, ours)
		}, serving...)
		if err != nil {
			return fmt.Errorf("could not update the load balancer %s: %w", s.Address, err)
		}
	}
	return nil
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

// confirmSwitch ends a rollback. It adds the instances again that the rollout has only withdrawn, or has stopped and started.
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
		return i.Running && (member || !known)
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
	for _, name := range a.Unreachable() {
		staying = append(staying, &inventory.Instance{Name: name})
	}
	stays := backendOf(staying...)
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

// with adds an instance to the rules for its ports.
func (b balancer) with(s side, rules []inventory.Rule, i *inventory.Instance) []inventory.Rule {
	address, id := i.AddressFor(s.Address), withGeneration(i)
	if address == "" {
		return rules
	}
	for _, port := range s.ports(i) {
		listen := strconv.Itoa(port.Listen)
		at := slices.IndexFunc(rules, func(r inventory.Rule) bool { return r.Protocol == port.Protocol && r.Port == listen })
		if at < 0 {
			at, rules = len(rules), append(rules, inventory.Rule{Protocol: port.Protocol, Port: listen})
		}
		name := fmt.Sprintf("%s/%s:%d", b.listeners.owner, id, port.Target)
		rules[at].Targets = slices.DeleteFunc(rules[at].Targets, func(t inventory.Target) bool { return t.Name == name })
		rules[at].Targets = append(rules[at].Targets, inventory.Target{Name: name, Description: id, Address: address, Port: strconv.Itoa(port.Target)})
	}
	return rules
}

// without removes targets from rules. The rules stay, so that no other App can take their ports.
func without(rules []inventory.Rule, remove func(inventory.Target) bool) []inventory.Rule {
	for n := range rules {
		rules[n].Targets = slices.DeleteFunc(rules[n].Targets, remove)
	}
	return rules
}

// backendOf returns a function that reports whether a target is one of the instances. An instance without tags stands for all generations
// with its name.
func backendOf(instances ...*inventory.Instance) func(inventory.Target) bool {
	return func(t inventory.Target) bool {
		return slices.ContainsFunc(instances, func(i *inventory.Instance) bool {
			if i.Tags.App == "" {
				return t.Description == i.Name || strings.HasPrefix(t.Description, i.Name+"-g")
			}
			return t.Description == withGeneration(i)
		})
	}
}

// withGeneration identifies an instance through renames. It also makes the backend of a new instance differ from that of an old one with
// the same name and address: Incus ties a health check to an instance only when the load balancer changes.
func withGeneration(i *inventory.Instance) string {
	suffix := app.WithGeneration("", i.Tags.Generation)
	return strings.TrimSuffix(i.Name, suffix) + suffix
}
