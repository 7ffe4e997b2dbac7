package publish

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file has the writes of a Publisher. They run within eachNode.

// natDelay is how long an instance keeps its NAT devices after its successor got them. Incus 7.0 looks for the address of an instance at
// once and then every 5 seconds, and doesn't tell when it has found it.
const natDelay = 6 * time.Second

// lead makes the ports of a node route to one instance, and to no others than the replicas that share them. leaving may be nil.
func (p *Publisher) lead(ctx context.Context, n node, next, leaving *inventory.Instance) error {
	want, err := p.open(ctx, n, next)
	if err != nil {
		return err
	}
	for _, i := range n {
		if i.Promoted() {
			if err := p.ungate(ctx, i); err != nil {
				return err
			}
		}

		stale := devices(i.PortDevices())
		if i == next {
			stale = stale.without(want)
		} else if p.shares(n, i, leaving) {
			shared, err := p.share(ctx, i)
			if err != nil {
				return err
			}
			stale = stale.without(shared)
		}
		clock := p.env.Reader.Clock
		if wait := p.opened[i.Node].Add(natDelay).Sub(clock.Now()); wait > 0 && i.Running() && overlap(stale.only(isNAT).listeners(), want.listeners()) {
			if err := clock.Sleep(ctx, wait); err != nil {
				return err
			}
		}
		if !i.Suspended { // a rollback starts a suspended instance with the devices that it had
			if err := p.remove(ctx, i, stale); err != nil {
				return err
			}
		}
	}
	return nil
}

// open gives an instance the devices for its ports, and returns them. From other instances it takes only the relays that are in the way.
func (p *Publisher) open(ctx context.Context, n node, next *inventory.Instance) (devices, error) {
	if err := p.ungate(ctx, next); err != nil { // first, so that its delay passes during the checks
		return nil, err
	}
	full, err := p.read(ctx, next)
	if err != nil {
		return nil, err
	}
	bindings, err := p.bindings(ctx, next, app.PortsOf(next.Config))
	if err == nil {
		err = p.claim(ctx, n, next, bindings)
	}
	if err != nil {
		return nil, err
	}
	want := devicesOf(p.subject(next), bindings, full.RelayTarget())
	missing := want.without(next.PortDevices())
	if err := p.addNAT(ctx, next, full, missing.only(isNAT)); err != nil {
		return nil, err
	}
	relays := missing.only(isRelay)
	for _, i := range n {
		if i.Suspended {
			continue
		}
		// If ports replaces a proxy device of the user, the relay has to wait until the old instance has stopped.
		theirs := devices(i.Devices).without(i.PortDevices()).only(isRelay).listeners()
		relays = relays.only(func(_ string, device map[string]string) bool {
			return !i.Running() || !overlap(app.Listeners(device), theirs)
		})
		inTheWay := devices(i.PortDevices()).only(func(name string, device map[string]string) bool {
			return isRelay(name, device) && overlap(app.Listeners(device), relays.listeners())
		})
		if err := p.remove(ctx, i, inTheWay); err != nil {
			return nil, err
		}
	}
	return want, p.add(ctx, next, relays)
}

// share gives an instance the NAT devices for IPv4, and returns them. Its launcher hands over no other connections.
func (p *Publisher) share(ctx context.Context, i *inventory.Instance) (devices, error) {
	bindings, err := p.bindings(ctx, i, app.PortsOf(i.Config))
	if err != nil {
		return nil, err
	}
	bindings = slices.DeleteFunc(bindings, func(b app.Published) bool { return b.Address.IsLoopback() || !b.Address.Is4() })
	want := devicesOf(p.subject(i), bindings, "")
	missing := want.without(i.PortDevices())
	if len(missing) == 0 {
		return want, nil
	}

	full, err := p.read(ctx, i)
	if err != nil {
		return nil, err
	}
	return want, p.addNAT(ctx, i, full, missing)
}

// read returns an instance with its addresses.
func (p *Publisher) read(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
	full, err := p.env.Reader.Instance(ctx, p.name, i.Name)
	if err == nil && full == nil {
		err = incus.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("could not read %s: %w", i.Name, err)
	}
	return full, nil
}

// addNAT makes an instance the one that gets the new connections of some ports. full is the result of read.
func (p *Publisher) addNAT(ctx context.Context, i, full *inventory.Instance, nat devices) error {
	if len(nat) == 0 {
		return nil
	}
	p.wake(ctx, i)
	if err := p.add(ctx, i, nat); err != nil {
		return err
	}

	p.opened[i.Node] = p.env.Reader.Clock.Now()
	for _, port := range nat.listeners() {
		p.untried = slices.DeleteFunc(p.untried, func(o opening) bool { return o.instance.Node == i.Node && o.port == port })
		p.untried = append(p.untried, opening{full, port})
	}
	return nil
}

func (p *Publisher) subject(i *inventory.Instance) Backend {
	return Backend{App: p.name, Node: i.Node, VM: i.VM, Service: i.Config[app.KeyStack] != "", Devices: i.Devices}
}

func (p *Publisher) bindings(ctx context.Context, i *inventory.Instance, ports []app.Published) ([]app.Published, error) {
	var all []app.Published
	for _, port := range ports {
		bindings, err := p.server.bindings(ctx, p.subject(i), port)
		if err != nil {
			return nil, cannotPublish(port, err)
		}
		all = append(all, bindings...)
	}
	return all, nil
}

// claim returns an error if another instance or a process has a port that is new to the App on the node of i.
func (p *Publisher) claim(ctx context.Context, n node, i *inventory.Instance, bindings []app.Published) error {
	own := p.own[i.Node]
	fresh := slices.DeleteFunc(slices.Clone(bindings), func(b app.Published) bool {
		return slices.ContainsFunc(own, func(o app.Published) bool {
			return o.Overlaps(b) && (o.Wildcard() || !b.Wildcard()) && o.Listen <= b.Listen && o.Has(b.Protocol, b.Listen+b.Count-1)
		})
	})
	if len(fresh) == 0 {
		return nil
	}
	err := whichPort(fresh, func(some []app.Published) error {
		err := p.server.checkInstances(ctx, p.subject(i), some, func(string, map[string]string) bool { return true })
		if err != nil {
			return cannotPublish(some[0], err)
		}
		return nil
	})
	if err != nil {
		return err
	}

	var relays []app.Published
	for _, other := range n {
		if other.Running() {
			relays = append(relays, devices(other.Devices).only(isRelay).listeners()...)
		}
	}
	var addresses []incus.HostAddress
	if len(relays) > 0 {
		if addresses, err = p.server.addressesOf(ctx, i.Node); err != nil {
			return err
		}
	}

	probed := slices.DeleteFunc(slices.Clone(fresh), func(b app.Published) bool { return !canProbe(b, i.VM) })
	if err := whichPort(probed, func(some []app.Published) error { return p.probe(ctx, i, probesOf(some, relays, addresses)) }); err != nil {
		return err
	}
	p.own[i.Node] = append(own, fresh...)
	return nil
}

// whichPort checks all ports at once. After a failure, it checks each alone, so that the error names the right one.
func whichPort(ports []app.Published, check func([]app.Published) error) error {
	err := check(ports)
	if err == nil || len(ports) < 2 {
		return err
	}

	for _, port := range ports {
		if alone := check([]app.Published{port}); alone != nil {
			return alone
		}
	}
	return err
}

// probe adds and removes devices that only listen.
func (p *Publisher) probe(ctx context.Context, i *inventory.Instance, probes devices) error {
	if len(probes) == 0 {
		return nil
	}

	p.env.Log(ctx, "check that no process of the server has the ports", nil)
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout) // a cancellation must not leave the probes behind
	defer stop()
	return errors.Join(p.write(ctx, i, probes, nil), p.write(ctx, i, nil, probes))
}

func (p *Publisher) add(ctx context.Context, i *inventory.Instance, add devices) error {
	if len(add) == 0 {
		return nil
	}
	if err := p.awaitUngating(ctx); err != nil {
		return err
	}
	p.env.Log(ctx, "open ports of "+i.Name, map[string]any{"devices": slices.Sorted(maps.Keys(add))})
	p.served.Store(i.Name, true) // set first, because the request can take effect even if it returns an error
	return p.write(ctx, i, add, nil)
}

func (p *Publisher) remove(ctx context.Context, i *inventory.Instance, remove devices) error {
	if len(remove) == 0 {
		return nil
	}
	p.untried = slices.DeleteFunc(p.untried, func(o opening) bool { return o.instance.Name == i.Name && slices.Contains(remove.listeners(), o.port) })
	p.env.Log(ctx, "close ports of "+i.Name, map[string]any{"devices": slices.Sorted(maps.Keys(remove))})
	err := p.env.Instances.WhileSteady(ctx, i.Name, func() error { return p.write(ctx, i, nil, remove) })
	if !errors.Is(err, incus.ErrNotFound) {
		return err
	}
	return nil
}

// write adds and removes devices of an instance, and keeps i.Devices up to date.
func (p *Publisher) write(ctx context.Context, i *inventory.Instance, add, remove devices) error {
	changed := func(before devices) devices {
		after := devices{}
		maps.Copy(after, before.only(func(name string, _ map[string]string) bool { return remove[name] == nil }))
		maps.Copy(after, add)
		return after
	}
	err := p.env.Instances.Change(ctx, i.Name, func(raw *incus.Instance) incus.InstancePut {
		put := raw.Put()
		put.Devices = changed(raw.Devices)
		return put
	})
	if err == nil {
		i.Devices = changed(i.Devices)
		return nil
	}
	for name, device := range add {
		// Incus 7.0 doesn't say why a relay can't listen, only that it has got no socket.
		if strings.Contains(err.Error(), name+`": Error occurred when starting proxy device`) {
			return cannotListen(device)
		}
	}
	return fmt.Errorf("could not change the ports of %s: %w", i.Name, err)
}

func cannotListen(relay map[string]string) error {
	protocol, address, ranges := app.ProxyAddress(relay["listen"])
	protocol = strings.ToUpper(protocol)
	ports, or := protocol+" port "+ranges[0], ""
	if len(app.Listeners(relay)) > 1 || strings.Contains(ports, "-") {
		ports = "one of the " + protocol + " ports " + strings.Join(ranges, ", ")
	}
	if !address.IsUnspecified() {
		or = fmt.Sprintf(" of %s, or the server lacks that address", address)
	}
	return refuse("a process of the server already listens on %s%s. Change ports, or stop that process", ports, or)
}
