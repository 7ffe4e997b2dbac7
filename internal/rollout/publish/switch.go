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

// This file adds and removes the proxy devices of instances, to switch the ports of a node from one instance to another. Its methods run within
// eachNode, which holds the Publisher's lock. The listeners of a device are the host addresses and ports on which it accepts connections.

// natSetupDelay is how long an instance keeps its NAT devices after its successor got them. Incus 7.0 looks up the successor's address at once and then
// every 5 seconds, and doesn't report when it has found the address.
const natSetupDelay = 6 * time.Second

// switchTo routes the ports of a node to next, and removes them from all other instances except the replicas that share them. leaving, if not nil,
// is an instance that must not keep any ports.
func (p *Publisher) switchTo(ctx context.Context, n nodeInstances, next, leaving *inventory.Instance) error {
	want, err := p.openPorts(ctx, n, next)
	if err != nil {
		return err
	}

	for _, i := range n {
		stale := devices(i.PortDevices())
		if i == next {
			stale = stale.without(want)
		} else if p.sharesPorts(n, i, leaving) {
			shared, err := p.openSharedPorts(ctx, i)
			if err != nil {
				return err
			}
			stale = stale.without(shared)
		}

		// Keep the old NAT devices of a port until the new ones have had time to take effect.
		clock := p.env.Reader.Clock
		wait := p.natAddedAt[i.Node].Add(natSetupDelay).Sub(clock.Now())
		if wait > 0 && i.Running() && overlap(stale.filter(isNAT).listeners(), want.listeners()) {
			if err := clock.Sleep(ctx, wait); err != nil {
				return err
			}
		}

		if !i.Suspended { // an instance that a recreate update has stopped keeps its devices for a rollback
			if err := p.removeDevices(ctx, i, stale); err != nil {
				return err
			}
		}
	}
	return nil
}

// openPorts gives next the devices for its ports, and returns all devices that it should have. Other instances lose only the relays that conflict
// with the new relays.
func (p *Publisher) openPorts(ctx context.Context, n nodeInstances, next *inventory.Instance) (devices, error) {
	withAddresses, err := p.readInstance(ctx, next)
	if err != nil {
		return nil, err
	}
	bindings, err := p.bindings(ctx, next, app.PortsOf(next.Config))
	if err == nil {
		err = p.checkPortsFree(ctx, n, next, bindings)
	}
	if err != nil {
		return nil, err
	}

	want := devicesOf(p.backendOf(next), bindings, withAddresses.RelayTarget())
	missing := want.without(next.PortDevices())
	if err := p.addNAT(ctx, next, withAddresses, missing.filter(isNAT)); err != nil {
		return nil, err
	}

	p.queueForVerify(withAddresses, p.unverifiedNAT[next.Name])
	delete(p.unverifiedNAT, next.Name)

	relays := missing.filter(isRelay)
	for _, i := range n {
		if i.Suspended {
			continue
		}
		// If `ports` replaces a relay that the user had defined as a device, that relay holds the port. Skip the new one until the old instance has stopped.
		userRelays := devices(i.Devices).without(i.PortDevices()).filter(isRelay).listeners()
		relays = relays.filter(func(_ string, device map[string]string) bool {
			return !i.Running() || !overlap(app.Listeners(device), userRelays)
		})

		conflicting := devices(i.PortDevices()).filter(func(name string, device map[string]string) bool {
			return isRelay(name, device) && overlap(app.Listeners(device), relays.listeners())
		})
		if err := p.removeDevices(ctx, i, conflicting); err != nil {
			return nil, err
		}
	}
	return want, p.addDevices(ctx, next, relays)
}

// openSharedPorts gives a replica that shares the ports its NAT devices, and returns them. It gets only those for IPv4, because its launcher can't
// hand over other connections.
func (p *Publisher) openSharedPorts(ctx context.Context, i *inventory.Instance) (devices, error) {
	bindings, err := p.bindings(ctx, i, app.PortsOf(i.Config))
	if err != nil {
		return nil, err
	}
	bindings = slices.DeleteFunc(bindings, func(b app.Published) bool { return b.Address.IsLoopback() || !b.Address.Is4() })
	const noRelayTarget = "" // the remaining bindings all use NAT
	want := devicesOf(p.backendOf(i), bindings, noRelayTarget)
	missing := want.without(i.PortDevices())
	if len(missing) == 0 {
		return want, nil
	}

	withAddresses, err := p.readInstance(ctx, i)
	if err != nil {
		return nil, err
	}
	return want, p.addNAT(ctx, i, withAddresses, missing)
}

// readInstance reads an instance again, including the IP addresses that eachNode doesn't request.
func (p *Publisher) readInstance(ctx context.Context, i *inventory.Instance) (*inventory.Instance, error) {
	inst, err := p.env.Reader.Instance(ctx, p.appName, i.Name)
	if err == nil && inst == nil {
		err = incus.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("could not read %s: %w", i.Name, err)
	}
	return inst, nil
}

// addNAT adds NAT devices to i, so that it gets the new connections to their ports, and queues the ports for Verify. withAddresses is the result of
// readInstance for i.
func (p *Publisher) addNAT(ctx context.Context, i, withAddresses *inventory.Instance, nat devices) error {
	if len(nat) == 0 {
		return nil
	}
	p.refreshNeighborEntry(ctx, i) // Incus takes the target of NAT from the host's neighbor table
	if err := p.addDevices(ctx, i, nat); err != nil {
		return err
	}

	p.natAddedAt[i.Node] = p.env.Reader.Clock.Now()
	p.queueForVerify(withAddresses, nat)
	return nil
}

func (p *Publisher) queueForVerify(withAddresses *inventory.Instance, nat devices) {
	for _, port := range nat.listeners() {
		p.unverifiedPorts = slices.DeleteFunc(p.unverifiedPorts, func(o openedPort) bool { return o.instance.Node == withAddresses.Node && o.port == port })
		p.unverifiedPorts = append(p.unverifiedPorts, openedPort{withAddresses, port})
	}
}

func (p *Publisher) backendOf(i *inventory.Instance) Backend {
	return Backend{App: p.appName, Node: i.Node, VM: i.VM, IsService: i.Config[app.KeyStack] != "", Devices: i.Devices}
}

// bindings expands published ports into one binding for each host address on which the instance needs a device.
func (p *Publisher) bindings(ctx context.Context, i *inventory.Instance, ports []app.Published) ([]app.Published, error) {
	var all []app.Published
	for _, port := range ports {
		bindings, err := p.server.bindings(ctx, p.backendOf(i), port)
		if err != nil {
			return nil, cannotPublish(port, err)
		}
		all = append(all, bindings...)
	}
	return all, nil
}

// checkPortsFree returns an error if another instance or a process of the host uses one of the bindings on the node of i. It skips ports that the
// App already has or that an earlier call has checked.
func (p *Publisher) checkPortsFree(ctx context.Context, n nodeInstances, i *inventory.Instance, bindings []app.Published) error {
	unchecked := slices.DeleteFunc(slices.Clone(bindings), func(b app.Published) bool { return p.isReserved(i.Node, b) })
	if len(unchecked) == 0 {
		return nil
	}

	err := checkTogetherThenEach(unchecked, func(some []app.Published) error {
		err := p.server.checkInstances(ctx, p.backendOf(i), some, anyDevice)
		if err != nil {
			return cannotPublish(some[0], err)
		}
		return nil
	})
	if err != nil {
		return err
	}

	// Incus doesn't know the ports of the host's processes, so probe for them with temporary relays, which fail to start on a port that is taken. The App's
	// own relays would make a probe fail too. If one of them conflicts with a probe of the wildcard address, each address of the host is probed instead.
	var relays []app.Published
	for _, other := range n {
		if other.Running() {
			relays = append(relays, devices(other.Devices).filter(isRelay).listeners()...)
		}
	}
	var addresses []incus.HostAddress
	if len(relays) > 0 {
		if addresses, err = p.server.addressesOf(ctx, i.Node); err != nil {
			return err
		}
	}

	probed := slices.DeleteFunc(slices.Clone(unchecked), func(b app.Published) bool { return !canProbe(b, i.VM) || slices.Contains(p.probedPorts, b) })
	if err := checkTogetherThenEach(probed, func(some []app.Published) error { return p.probe(ctx, i, probesOf(some, relays, addresses)) }); err != nil {
		return err
	}
	p.reservedPorts[i.Node] = append(p.reservedPorts[i.Node], unchecked...)
	return nil
}

// isReserved reports whether the App has a binding on a node already, or checkPortsFree has found it to be free.
func (p *Publisher) isReserved(node string, b app.Published) bool {
	return slices.ContainsFunc(p.reservedPorts[node], func(o app.Published) bool {
		coversAddress := o.Overlaps(b) && (o.IsWildcard() || !b.IsWildcard())
		lastPort := b.Listen + b.Count - 1
		return coversAddress && o.Listen <= b.Listen && o.Has(b.Protocol, lastPort)
	})
}

// checkTogetherThenEach checks all ports in one call. If that fails, it checks each port separately, so that the error names the right port.
func checkTogetherThenEach(ports []app.Published, check func([]app.Published) error) error {
	err := check(ports)
	if err == nil || len(ports) < 2 {
		return err
	}

	for _, port := range ports {
		if portErr := check([]app.Published{port}); portErr != nil {
			return portErr
		}
	}
	return err
}

// probe adds probe devices to an instance and removes them again. It returns an error if a process already listens on one of their ports.
func (p *Publisher) probe(ctx context.Context, i *inventory.Instance, probes devices) error {
	if len(probes) == 0 {
		return nil
	}

	p.env.Log(ctx, "check that no process of the server has the ports", nil)
	ctx, stop := retry.Detached(ctx, retry.SwitchTimeout) // a cancellation must not leave the probes behind
	defer stop()
	return errors.Join(p.updateDevices(ctx, i, probes, nil), p.updateDevices(ctx, i, nil, probes))
}

func (p *Publisher) addDevices(ctx context.Context, i *inventory.Instance, add devices) error {
	if len(add) == 0 {
		return nil
	}
	p.env.Log(ctx, "open ports of "+i.Name, map[string]any{"devices": slices.Sorted(maps.Keys(add))})
	p.mayHaveServed.Store(i.Name, true) // set first, because the request can take effect even if it returns an error
	return p.updateDevices(ctx, i, add, nil)
}

func (p *Publisher) removeDevices(ctx context.Context, i *inventory.Instance, remove devices) error {
	if len(remove) == 0 {
		return nil
	}
	p.unverifiedPorts = slices.DeleteFunc(p.unverifiedPorts, func(o openedPort) bool {
		return o.instance.Name == i.Name && slices.Contains(remove.listeners(), o.port)
	})
	p.env.Log(ctx, "close ports of "+i.Name, map[string]any{"devices": slices.Sorted(maps.Keys(remove))})
	err := p.env.Instances.BetweenRestarts(ctx, i.Name, func() error { return p.updateDevices(ctx, i, nil, remove) })
	if errors.Is(err, incus.ErrNotFound) { // a deleted instance has no ports
		return nil
	}
	return err
}

// updateDevices adds and removes devices of an instance on the server, and keeps i.Devices up to date.
func (p *Publisher) updateDevices(ctx context.Context, i *inventory.Instance, add, remove devices) error {
	changed := func(before devices) devices {
		after := devices{}
		maps.Copy(after, before.filter(func(name string, _ map[string]string) bool { return remove[name] == nil }))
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
		// Incus 7.0 reports only that the relay got no socket, without the reason.
		if strings.Contains(err.Error(), name+`": Error occurred when starting proxy device`) {
			return cannotListen(device)
		}
	}
	return fmt.Errorf("could not change the ports of %s: %w", i.Name, err)
}

// cannotListen returns an error that explains why a relay may have failed to start.
func cannotListen(relay map[string]string) error {
	protocol, address, ranges := app.ProxyAddress(relay["listen"])
	protocol = strings.ToUpper(protocol)
	ports, suffix := protocol+" port "+ranges[0], ""
	if len(app.Listeners(relay)) > 1 || strings.Contains(ports, "-") {
		ports = "one of the " + protocol + " ports " + strings.Join(ranges, ", ")
	}
	if !address.IsUnspecified() {
		suffix = fmt.Sprintf(" of %s, or the server lacks that address", address)
	}
	return refuse("a process of the server already listens on %s%s. Change ports, or stop that process", ports, suffix)
}
