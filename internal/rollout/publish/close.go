package publish

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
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

// CloseAllButNAT is like Close, but leaves the NAT devices, so that the successor of an instance can start with them.
func (p *Publisher) CloseAllButNAT(ctx context.Context) error {
	p.isClosed.Store(true)
	return p.removeFromEach(ctx, func(i *inventory.Instance) devices { return devicesToCloseBeforeStop(i).filter(isRelay) })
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

// accessRemovalDelay is how long it takes until removeClosedPortAccess has an effect on the host. There is no confirmation to wait for.
const accessRemovalDelay = 350 * time.Millisecond

// awaitAccessRemoval waits until the latest removeClosedPortAccess has taken effect. It must be called before a port is opened.
func (p *Publisher) awaitAccessRemoval(ctx context.Context) error {
	clock := p.env.Reader.Clock
	if wait := p.accessRemovedAt.Add(accessRemovalDelay).Sub(clock.Now()); wait > 0 {
		return clock.Sleep(ctx, wait)
	}
	return nil
}

// removeClosedPortAccess removes the tag launcher.ClosedKey, which an update sets on the instances that it starts. The tag lets them connect to ports
// that are closed to clients, because software often needs such a port to start. The tag must be gone before the instance gets clients, or those
// clients could use the instance to reach the closed ports of other instances.
func (p *Publisher) removeClosedPortAccess(ctx context.Context, i *inventory.Instance) error {
	if i.Config[launcher.ClosedKey] == "" {
		return nil
	}

	removal := map[string]string{launcher.ClosedKey: ""}
	err := p.env.Instances.Tag(ctx, i.Name, i.Description, removal)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not change the ports of %s: %w", i.Name, err)
	}
	i.Config = inventory.Patched(i.Config, removal)
	p.accessRemovedAt = p.env.Reader.Clock.Now()
	return nil
}
