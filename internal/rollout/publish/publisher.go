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
	// BetweenRestarts calls write at a time when Incus is not restarting the instance after a crash.
	BetweenRestarts(ctx context.Context, name string, write func() error) error
}

// Env holds the clients that a Publisher uses.
type Env struct {
	Incus     Incus
	Instances Instances
	Reader    inventory.Reader
	Log       func(ctx context.Context, message string, fields map[string]any)
}

// Publisher decides, during one apply, which instance of an App gets the published ports of each node. Each instance publishes the ports listed in
// its own tag (app.KeyPorts), so an old instance keeps the ports of its old configuration. The methods that change ports read the instances from the
// server first, so they are safe to retry.
type Publisher struct {
	env          Env
	appName      string
	wantedPorts  []app.Published           // the ports in the new configuration
	isConfigured func(replica string) bool // reports whether a replica is in the new configuration
	hasPorts     bool                      // the App has ports or had some before; otherwise there is nothing to do

	lock            chan struct{} // holds a value while a method runs; unlike with a mutex, waiting for it can be cancelled
	server          *server
	reservedPorts   map[string][]app.Published // by node: the ports that the App already has, or that were found to be free
	probedPorts     []app.Published            // the ports that ProbePortsIn has found to be free
	natAddedAt      map[string]time.Time       // by node: when an instance last got NAT devices
	unverifiedNAT   map[string]devices         // by instance: the result of AddNATBeforeStart, which Verify can test only once the ports are open
	rolledBack      map[app.Tags]bool          // the instances that must never get ports again
	unverifiedPorts []openedPort               // the opened ports that Verify has not tested yet

	isClosed      atomic.Bool // set between Close and Open, while no instance may get ports
	mayHaveServed sync.Map    // the set of names of the instances that this apply may have given ports
}

// New returns the Publisher for an App that will have the ports in want. before is the App's state at the start of the apply, and isConfigured
// reports whether a replica is in the new configuration.
func New(env Env, before inventory.App, want []app.Published, isConfigured func(replica string) bool) *Publisher {
	p := &Publisher{
		env: env, appName: before.Name, wantedPorts: want, isConfigured: isConfigured, hasPorts: len(want) > 0,
		server: newServer(env.Incus), lock: make(chan struct{}, 1),
		reservedPorts: map[string][]app.Published{}, natAddedAt: map[string]time.Time{}, rolledBack: map[app.Tags]bool{},
		unverifiedNAT: map[string]devices{},
	}
	for _, i := range before.Instances() {
		p.hasPorts = p.hasPorts || i.HasPorts() || i.Config[app.KeyPorts] != ""
		p.reservedPorts[i.Node] = append(p.reservedPorts[i.Node], devices(i.Devices).listeners()...)
	}
	return p
}

// nodeInstances lists the App's instances on one node, ordered by replica, and within a replica from the newest to the oldest.
type nodeInstances []*inventory.Instance

func (n nodeInstances) find(match func(*inventory.Instance) bool) *inventory.Instance {
	if at := slices.IndexFunc(n, match); at >= 0 {
		return n[at]
	}
	return nil
}

func (n nodeInstances) named(name string) *inventory.Instance {
	return n.find(func(i *inventory.Instance) bool { return i.Name == name })
}

// withPorts returns the instances that have port devices. Those with a relay come first, so that chooseTarget prefers them: moving a relay
// interrupts its clients.
func (n nodeInstances) withPorts() nodeInstances {
	var relaying, others nodeInstances
	for _, i := range n {
		if len(devices(i.PortDevices()).filter(isRelay)) > 0 {
			relaying = append(relaying, i)
		} else if i.HasPorts() {
			others = append(others, i)
		}
	}
	return append(relaying, others...)
}

// eachNode takes the Publisher's lock, reads the App's instances, and calls do with the instances of each node in turn.
func (p *Publisher) eachNode(ctx context.Context, do func(nodeInstances) error) error {
	if !p.hasPorts {
		return nil
	}

	select {
	case p.lock <- struct{}{}:
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	reader := p.env.Reader
	reader.States = inventory.NoStates
	a, err := reader.List(ctx, p.appName)
	if err != nil {
		return err
	}

	var nodes []nodeInstances
	for _, key := range a.Keys() {
		instances := a.Replicas[key].Instances()
		slices.SortFunc(instances, func(a, b *inventory.Instance) int { return b.Tags.Generation - a.Tags.Generation })
		for _, i := range instances {
			at := slices.IndexFunc(nodes, func(n nodeInstances) bool { return n[0].Node == i.Node })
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
	return !p.isClosed.Load() && i.Running() && i.Promoted() && !p.rolledBack[i.Tags]
}

// chooseTarget returns the instance that the ports of a node should route to, or nil if none can serve. It prefers the replica that has the ports
// now. It never returns leaving, which may be nil.
func (p *Publisher) chooseTarget(n nodeInstances, leaving *inventory.Instance) *inventory.Instance {
	isEligible := func(i *inventory.Instance) bool {
		return i != leaving && p.mayServe(i) && p.isConfigured(i.Tags.Replica)
	}
	for _, holder := range n.withPorts() {
		if next := n.find(func(i *inventory.Instance) bool { return isEligible(i) && i.Tags.Replica == holder.Tags.Replica }); next != nil {
			return next
		}
	}
	return n.find(isEligible)
}

// sharesPorts reports whether i should have NAT devices in addition to the instance that chooseTarget has returned. That is so for the newest
// serving instance of each replica, if its launcher can hand connections over to another replica.
func (p *Publisher) sharesPorts(n nodeInstances, i, leaving *inventory.Instance) bool {
	newest := n.find(func(other *inventory.Instance) bool { return other.Tags.Replica == i.Tags.Replica && p.mayServe(other) })
	return i == newest && i != leaving && p.isConfigured(i.Tags.Replica) && i.SharesPorts()
}

// Point routes the ports of a node from an old instance (from, which may be nil) to a new one (to), unless a third running instance has them.
// The old instance keeps its NAT devices until Release, because Incus sets up the new instance's NAT in the background.
func (p *Publisher) Point(ctx context.Context, from, to *inventory.Instance) error {
	return p.eachNode(ctx, func(n nodeInstances) error {
		next := n.named(to.Name)
		otherHolder := n.find(func(i *inventory.Instance) bool {
			return i != next && i.Running() && i.HasPorts() && (from == nil || i.Name != from.Name)
		})
		if next == nil || !p.mayServe(next) || otherHolder != nil {
			return nil
		}
		_, err := p.openPorts(ctx, n, next)
		return err
	})
}

// Release moves the ports from an instance to another instance on the same node. If there is no other instance, the ports stay where they are.
func (p *Publisher) Release(ctx context.Context, i *inventory.Instance) error {
	return p.eachNode(ctx, func(n nodeInstances) error { return p.moveAwayFrom(ctx, n, n.named(i.Name), noDevices) })
}

// ReleaseOrClose is like Release, but closes the ports as Close does if no other instance can take them. Call it before stopping an instance, because
// Incus itself removes NAT only after the stop. A connection that begins during the stop would stay routed to the old IP address, and hang until a
// successor has that address.
func (p *Publisher) ReleaseOrClose(ctx context.Context, i *inventory.Instance) error {
	return p.eachNode(ctx, func(n nodeInstances) error { return p.moveAwayFrom(ctx, n, n.named(i.Name), devicesToCloseBeforeStop) })
}

// RevokeForRollback takes the ports from an instance that is being rolled back, and makes sure that it never gets them again. If no other instance can take
// the ports, they are closed only if stopsFirst is set, which means that the instance stops before the old instance is started again.
func (p *Publisher) RevokeForRollback(ctx context.Context, i *inventory.Instance, stopsFirst bool) error {
	return p.eachNode(ctx, func(n nodeInstances) error {
		leaving := n.named(i.Name)
		if leaving != nil {
			p.rolledBack[leaving.Tags] = true
		}
		if stopsFirst {
			return p.moveAwayFrom(ctx, n, leaving, allDevices)
		}
		return p.moveAwayFrom(ctx, n, leaving, noDevices)
	})
}

// moveAwayFrom moves the ports of an instance to another instance on its node. If there is none, it removes the devices that toClose selects.
func (p *Publisher) moveAwayFrom(ctx context.Context, n nodeInstances, leaving *inventory.Instance, toClose func(*inventory.Instance) devices) error {
	if leaving == nil || !leaving.HasPorts() {
		return nil
	}
	if next := p.chooseTarget(n, leaving); next != nil {
		return p.switchTo(ctx, n, next, leaving)
	}
	return p.removeDevices(ctx, leaving, toClose(leaving))
}

// Open routes the ports of each node to one running instance, and to the replicas that share its ports. It undoes Close.
func (p *Publisher) Open(ctx context.Context) error {
	p.isClosed.Store(false)
	return p.eachNode(ctx, func(n nodeInstances) error {
		var noneLeaving *inventory.Instance
		if next := p.chooseTarget(n, noneLeaving); next != nil {
			return p.switchTo(ctx, n, next, noneLeaving)
		}
		return nil
	})
}

// AllowAllReplicas makes all replicas eligible for ports, including those that the apply was going to remove. After a rollback, they serve again.
func (p *Publisher) AllowAllReplicas() { p.isConfigured = func(string) bool { return true } }

// ProbePorts returns an error if one of the App's new ports is already in use on a node. To detect processes of the host, it briefly adds probe devices to
// a running container of the App: relays that fail to start if their port is taken. On a node without such a container, the check happens later,
// when the ports are opened.
func (p *Publisher) ProbePorts(ctx context.Context) error {
	return p.eachNode(ctx, func(n nodeInstances) error {
		i := n.find(func(i *inventory.Instance) bool { return p.mayServe(i) && p.isConfigured(i.Tags.Replica) && !i.VM })
		if i == nil {
			return nil
		}
		// Ignore an error here: the old instance may be on a network without NAT, and then only the new instance can be checked.
		if bindings, err := p.bindings(ctx, i, p.wantedPorts); err == nil {
			return p.checkPortsFree(ctx, n, i, bindings)
		}
		return nil
	})
}

// ProbePortsIn is like ProbePorts, for an App without a running container. planned describes the instance that will get the ports, and helper names a temporary
// container on the same node, which gets the probe devices. ProbePortsIn skips ports that other instances have, because the same apply may free them. It
// takes no lock, so it must not run concurrently with another method.
func (p *Publisher) ProbePortsIn(ctx context.Context, helper string, planned Backend, project inventory.Project) error {
	var taken []app.Published
	for _, raw := range project.Instances {
		taken = append(taken, devices(raw.ExpandedDevices).listeners()...)
	}

	const helperIsVM = false
	var free, probed []app.Published
	for _, port := range p.wantedPorts {
		bindings, err := p.server.bindings(ctx, planned, port)
		if err != nil {
			return cannotPublish(port, err)
		}
		if !overlap(bindings, taken) {
			free = append(free, bindings...)
			probed = append(probed, slices.DeleteFunc(bindings, func(b app.Published) bool { return !canProbe(b, helperIsVM) })...)
		}
	}

	// The App has no running relays that the probes would have to avoid, so probesOf needs only the ports.
	i := &inventory.Instance{Name: helper}
	err := checkTogetherThenEach(probed, func(some []app.Published) error { return p.probe(ctx, i, probesOf(some, nil, nil)) })
	if err == nil {
		p.probedPorts = append(p.probedPorts, free...)
	}
	return err
}

// MayHaveServed reports whether this apply may have made ports route to an instance.
func (p *Publisher) MayHaveServed(instance string) bool {
	_, served := p.mayHaveServed.Load(instance)
	return served
}

// HasOpenedPorts reports whether this apply has opened ports.
func (p *Publisher) HasOpenedPorts() bool {
	for range p.mayHaveServed.Range {
		return true
	}
	return false
}
