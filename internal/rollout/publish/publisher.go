package publish

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Instances changes the configuration of instances.
type Instances interface {
	Change(ctx context.Context, name string, change func(*incus.Instance) incus.InstancePut) error
	Tag(ctx context.Context, name, description string, tags map[string]string) error
	WhileSteady(ctx context.Context, name string, write func() error) error
}

// Env has the clients of a Publisher.
type Env struct {
	Incus     Incus
	Instances Instances
	Reader    inventory.Reader
	Log       func(ctx context.Context, message string, fields map[string]any)
}

// Publisher decides which instance of an App the ports of each node route to, during one apply. An instance publishes the ports in its own
// tag, so an old one keeps the ports of its configuration. Each method reads the instances first, and can be repeated.
type Publisher struct {
	env   Env
	name  string
	want  []app.Published
	stays func(replica string) bool
	used  bool // the App has ports, or had some

	turn      chan struct{} // holds a value while a method runs; a mutex couldn't be cancelled
	server    *server
	own       map[string][]app.Published // the ports that are known to be free for the App, by node
	opened    map[string]time.Time       // when an instance last got NAT devices, by node
	ungated   time.Time                  // see ungate
	retracted map[app.Tags]bool
	untried   []opening // see Verify

	closed atomic.Bool // see Close
	served sync.Map    // the names of the instances that may have got ports
}

// New returns the Publisher for an App that will have the ports in want. stays reports whether a replica is still configured.
func New(env Env, before inventory.App, want []app.Published, stays func(replica string) bool) *Publisher {
	p := &Publisher{
		env: env, name: before.Name, want: want, stays: stays, used: len(want) > 0, server: newServer(env.Incus), turn: make(chan struct{}, 1),
		own: map[string][]app.Published{}, opened: map[string]time.Time{}, retracted: map[app.Tags]bool{},
	}
	for _, i := range before.Instances() {
		p.used = p.used || i.HasPorts() || i.Config[app.KeyPorts] != ""
		p.own[i.Node] = append(p.own[i.Node], devices(i.Devices).listeners()...)
	}
	return p
}

// node is the App's instances on one node: the replicas in order, each with its newest instance first.
type node []*inventory.Instance

func (n node) find(match func(*inventory.Instance) bool) *inventory.Instance {
	if at := slices.IndexFunc(n, match); at >= 0 {
		return n[at]
	}
	return nil
}

func (n node) named(name string) *inventory.Instance {
	return n.find(func(i *inventory.Instance) bool { return i.Name == name })
}

// holders returns the instances with ports. Those with a relay come first, because moving that interrupts its clients.
func (n node) holders() node {
	var relaying, others node
	for _, i := range n {
		if len(devices(i.PortDevices()).only(isRelay)) > 0 {
			relaying = append(relaying, i)
		} else if i.HasPorts() {
			others = append(others, i)
		}
	}
	return append(relaying, others...)
}

// eachNode calls do for each node on which the App has instances. Only one call runs at a time.
func (p *Publisher) eachNode(ctx context.Context, do func(node) error) error {
	if !p.used {
		return nil
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	reader := p.env.Reader
	reader.States = inventory.NoStates
	a, err := reader.List(ctx, p.name)
	if err != nil {
		return err
	}
	var nodes []node
	for _, key := range a.Keys() {
		instances := a.Replicas[key].Instances()
		slices.SortFunc(instances, func(a, b *inventory.Instance) int { return b.Tags.Generation - a.Tags.Generation })
		for _, i := range instances {
			at := slices.IndexFunc(nodes, func(n node) bool { return n[0].Node == i.Node })
			if at < 0 {
				at, nodes = len(nodes), append(nodes, nil)
			}
			nodes[at] = append(nodes[at], i)
		}
	}
	for _, n := range nodes {
		if err := do(n); err != nil {
			return err
		}
	}
	return nil
}

// mayServe reports whether ports may route to an instance.
func (p *Publisher) mayServe(i *inventory.Instance) bool {
	return !p.closed.Load() && i.Running() && i.Promoted() && !p.retracted[i.Tags]
}

// choose returns the instance that the ports of a node should route to; nil for none. The ports stay with their replica if it can serve.
func (p *Publisher) choose(n node, leaving *inventory.Instance) *inventory.Instance {
	fits := func(i *inventory.Instance) bool { return i != leaving && p.mayServe(i) && p.stays(i.Tags.Replica) }
	for _, holder := range n.holders() {
		if next := n.find(func(i *inventory.Instance) bool { return fits(i) && i.Tags.Replica == holder.Tags.Replica }); next != nil {
			return next
		}
	}
	return n.find(fits)
}

// shares reports whether an instance has NAT beside the chosen one. Only the newest instance of each other replica does.
func (p *Publisher) shares(n node, i, leaving *inventory.Instance) bool {
	newest := n.find(func(other *inventory.Instance) bool { return other.Tags.Replica == i.Tags.Replica && p.mayServe(other) })
	return i == newest && i != leaving && p.stays(i.Tags.Replica) && i.SharesPorts()
}

// Point makes the ports of an instance's node route to it, unless they route to a running instance other than from. from keeps its NAT
// devices until Release, because Incus sets up those of the new instance in the background.
func (p *Publisher) Point(ctx context.Context, from, to *inventory.Instance) error {
	return p.eachNode(ctx, func(n node) error {
		next := n.named(to.Name)
		third := n.find(func(i *inventory.Instance) bool {
			return i != next && i.Running() && i.HasPorts() && (from == nil || i.Name != from.Name)
		})
		if next == nil || !p.mayServe(next) || third != nil {
			return nil
		}
		_, err := p.open(ctx, n, next)
		return err
	})
}

// Release moves the ports from an instance to another on its node, if there is one.
func (p *Publisher) Release(ctx context.Context, i *inventory.Instance) error {
	return p.eachNode(ctx, func(n node) error { return p.leave(ctx, n, n.named(i.Name), noDevices) })
}

// Vacate is like Release, but closes the ports as Close does if no other instance can take them. It must come before a stop: Incus removes NAT
// only after the instance is gone, and a client that connects in between keeps trying the instance's address until its successor has it.
func (p *Publisher) Vacate(ctx context.Context, i *inventory.Instance) error {
	return p.eachNode(ctx, func(n node) error { return p.leave(ctx, n, n.named(i.Name), closedBeforeStop) })
}

// Retract is for an instance that is being rolled back, and that never gets ports again. It is Vacate if the instance stops before the old
// one returns, and Release otherwise.
func (p *Publisher) Retract(ctx context.Context, i *inventory.Instance, stopsFirst bool) error {
	return p.eachNode(ctx, func(n node) error {
		leaving := n.named(i.Name)
		if leaving != nil {
			p.retracted[leaving.Tags] = true
		}
		if stopsFirst {
			return p.leave(ctx, n, leaving, allDevices)
		}
		return p.leave(ctx, n, leaving, noDevices)
	})
}

// leave moves the ports of an instance to another one. If there is none, it removes the devices that toClose returns.
func (p *Publisher) leave(ctx context.Context, n node, leaving *inventory.Instance, toClose func(*inventory.Instance) devices) error {
	if leaving == nil || !leaving.HasPorts() {
		return nil
	}
	if next := p.choose(n, leaving); next != nil {
		return p.lead(ctx, n, next, leaving)
	}
	return p.remove(ctx, leaving, toClose(leaving))
}

// Open makes the ports of each node route to one running instance and the replicas that share them, and ends Close.
func (p *Publisher) Open(ctx context.Context) error {
	p.closed.Store(false)
	return p.eachNode(ctx, func(n node) error {
		if next := p.choose(n, nil); next != nil {
			return p.lead(ctx, n, next, nil)
		}
		return nil
	})
}

// KeepAll is for a rollback, after which the replicas that the apply was to remove serve again.
func (p *Publisher) KeepAll() { p.stays = func(string) bool { return true } }

// PassOn returns the NAT devices of an instance, for a successor that serves as soon as it listens.
func (p *Publisher) PassOn(from *inventory.Instance, successor string) map[string]map[string]string {
	p.served.Store(successor, true)
	return devices(from.PortDevices()).only(isNAT)
}

// Try returns an error if a process of a node has one of the App's new ports. It needs a running container of the App on that node;
// without one, the check happens when the ports open.
func (p *Publisher) Try(ctx context.Context) error {
	return p.eachNode(ctx, func(n node) error {
		i := n.find(func(i *inventory.Instance) bool { return p.mayServe(i) && p.stays(i.Tags.Replica) && !i.VM })
		if i == nil {
			return nil
		}
		// The old instance may be on a network without NAT. Then only the new one can tell.
		if bindings, err := p.bindings(ctx, i, p.want); err == nil {
			return p.claim(ctx, n, i, bindings)
		}
		return nil
	})
}

// TryIn is Try for an App without a running container. helper is another container on the node of future. TryIn leaves out the ports that
// instances have, because the same apply may free them. It must not run beside another method.
func (p *Publisher) TryIn(ctx context.Context, helper string, future Backend, project inventory.Project) error {
	var taken []app.Published
	for _, raw := range project.Instances {
		taken = append(taken, devices(raw.ExpandedDevices).listeners()...)
	}

	var probed []app.Published
	for _, port := range p.want {
		bindings, err := p.server.bindings(ctx, future, port)
		if err != nil {
			return cannotPublish(port, err)
		}
		if !overlap(bindings, taken) {
			probed = append(probed, slices.DeleteFunc(bindings, func(b app.Published) bool { return !canProbe(b, false) })...)
		}
	}

	i := &inventory.Instance{Name: helper}
	return whichPort(probed, func(some []app.Published) error { return p.probe(ctx, i, probesOf(some, nil, nil)) })
}

// Served reports whether this apply may have made ports route to an instance.
func (p *Publisher) Served(instance string) bool {
	_, served := p.served.Load(instance)
	return served
}

// Switched reports whether this apply has opened ports.
func (p *Publisher) Switched() bool {
	for range p.served.Range {
		return true
	}
	return false
}
