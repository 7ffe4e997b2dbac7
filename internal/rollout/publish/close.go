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

// Close closes the ports on all nodes before the instances stop, and keeps them closed until Open. It leaves the relays for CloseRelays, because
// removing one cuts its open connections.
func (p *Publisher) Close(ctx context.Context) error {
	p.closed.Store(true)
	return p.removeFromEach(ctx, closedBeforeStop)
}

// CloseAllButNAT is Close for an instance whose successor starts with its NAT devices.
func (p *Publisher) CloseAllButNAT(ctx context.Context) error {
	p.closed.Store(true)
	return p.removeFromEach(ctx, func(i *inventory.Instance) devices { return closedBeforeStop(i).only(isRelay) })
}

// CloseAtOnce is Close with the relays. It is for open connections whose writes a rollback would discard.
func (p *Publisher) CloseAtOnce(ctx context.Context) error {
	p.closed.Store(true)
	return p.removeFromEach(ctx, allDevices)
}

// CloseRelays removes the relays of an instance. It must come before its next start: a relay accepts clients even while nothing listens.
func (p *Publisher) CloseRelays(ctx context.Context, instance string) error {
	return p.removeFromEach(ctx, func(i *inventory.Instance) devices {
		if i.Name != instance {
			return nil
		}
		return devices(i.PortDevices()).only(isRelay)
	})
}

func allDevices(i *inventory.Instance) devices { return i.PortDevices() }

func noDevices(*inventory.Instance) devices { return nil }

func closedBeforeStop(i *inventory.Instance) devices {
	if i.Running() && container.MayKeepRelays(i.Config) {
		return devices(i.PortDevices()).only(isNAT)
	}
	return i.PortDevices()
}

func (p *Publisher) removeFromEach(ctx context.Context, choose func(*inventory.Instance) devices) error {
	return p.eachNode(ctx, func(n node) error {
		for _, i := range n {
			if err := p.remove(ctx, i, choose(i)); err != nil {
				return err
			}
		}
		return nil
	})
}

// Reopen gives an old instance its ports before it is healthy, unless another instance serves them. It ends Close.
func (p *Publisher) Reopen(ctx context.Context, i *inventory.Instance) error {
	p.closed.Store(false)
	return p.Point(ctx, nil, i)
}

// ungateDelay is how long the server needs to stop treating an instance as gated. It sends no answer.
const ungateDelay = 350 * time.Millisecond

// awaitUngating comes between ungate and the opening of a port.
func (p *Publisher) awaitUngating(ctx context.Context) error {
	clock := p.env.Reader.Clock
	if wait := p.ungated.Add(ungateDelay).Sub(clock.Now()); wait > 0 {
		return clock.Sleep(ctx, wait)
	}
	return nil
}

// ungate removes launcher.ClosedKey from an instance. It must come before the instance gets clients, which could otherwise reach the closed ports
// of other instances through it.
func (p *Publisher) ungate(ctx context.Context, i *inventory.Instance) error {
	if i.Config[launcher.ClosedKey] == "" {
		return nil
	}

	removal := map[string]string{launcher.ClosedKey: ""}
	err := p.env.Instances.Tag(ctx, i.Name, i.Description, removal)
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return fmt.Errorf("could not change the ports of %s: %w", i.Name, err)
	}
	i.Config = inventory.Patched(i.Config, removal)
	p.ungated = p.env.Reader.Clock.Now()
	return nil
}
