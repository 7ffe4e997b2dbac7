package publish

import (
	"context"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file closes an App's published ports for an update that stops its instances, so that no client reaches the new version before it is promoted,
// and opens them again. The launcher is the provider's program inside a container.

// Close closes the ports on all nodes before the instances stop, and keeps them closed until Open. Where possible, it leaves the relays for a later
// CloseRelays, because removing a relay cuts its open connections.
func (p *Publisher) Close(ctx context.Context) error {
	p.isClosed.Store(true)
	return p.removeFromEach(ctx, devicesToCloseBeforeStop)
}

// CloseAllButNAT is like CloseAtOnce, but leaves the NAT devices. It is for instances that hold back their clients themselves, which they can't do
// for a relay.
func (p *Publisher) CloseAllButNAT(ctx context.Context) error {
	p.isClosed.Store(true)
	return p.removeFromEach(ctx, func(i *inventory.Instance) devices { return allDevices(i).filter(isRelay) })
}

// CloseAtOnce is like Close, but also removes the relays. Use it if a rollback would discard what clients write through their open connections.
func (p *Publisher) CloseAtOnce(ctx context.Context) error {
	p.isClosed.Store(true)
	return p.removeFromEach(ctx, allDevices)
}

// CloseRelays removes the relays of an instance. Call it before the instance starts again, because a relay accepts clients even while the software
// isn't listening yet.
func (p *Publisher) CloseRelays(ctx context.Context, instance string) error {
	return p.removeFromEach(ctx, func(i *inventory.Instance) devices {
		if i.Name != instance {
			return nil
		}
		return devices(i.PortDevices()).filter(isRelay)
	})
}

func allDevices(i *inventory.Instance) devices { return i.PortDevices() }

func noDevices(*inventory.Instance) devices { return nil }

// devicesToCloseBeforeStop selects the port devices that an instance must lose before it stops. It leaves out the relays of a running instance,
// so that their connections can finish. The exception is an instance with an old launcher. During the downtime, a launcher makes new clients wait instead
// of refusing them, and an old one can do that only once the port's relay is gone.
func devicesToCloseBeforeStop(i *inventory.Instance) devices {
	if i.Running() && container.MayKeepRelays(i.Config) {
		return devices(i.PortDevices()).filter(isNAT)
	}
	return i.PortDevices()
}

// removeFromEach removes the devices that choose returns from each instance of the App.
func (p *Publisher) removeFromEach(ctx context.Context, choose func(*inventory.Instance) devices) error {
	return p.eachNode(ctx, func(n nodeInstances) error {
		for _, i := range n {
			if err := p.removeDevices(ctx, i, choose(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Reopen gives an old instance its ports back without waiting until it is healthy, unless another instance serves them. It undoes Close.
func (p *Publisher) Reopen(ctx context.Context, i *inventory.Instance) error {
	p.isClosed.Store(false)
	return p.Point(ctx, nil, i)
}

// AddNATBeforeStart gives a stopped instance its NAT devices although the ports are closed, because software often needs a published port in order to
// start. The instance must hold back its clients itself. It gets no port that wasn't found to be free, because NAT would take it from its owner.
func (p *Publisher) AddNATBeforeStart(ctx context.Context, instance string) error {
	return p.eachNode(ctx, func(n nodeInstances) error {
		i := n.named(instance)
		if i == nil {
			return nil
		}
		bindings, err := p.bindings(ctx, i, app.PortsOf(i.Config))
		if err != nil {
			return err
		}

		bindings = slices.DeleteFunc(bindings, func(b app.Published) bool { return !p.isReserved(i.Node, b) && !slices.Contains(p.probedPorts, b) })
		const noRelayTarget = ""
		missing := devicesOf(p.backendOf(i), bindings, noRelayTarget).filter(isNAT).without(i.PortDevices())
		if len(missing) == 0 {
			return nil
		}
		p.unverifiedNAT[i.Name] = missing
		return p.updateDevices(ctx, i, missing, nil)
	})
}
