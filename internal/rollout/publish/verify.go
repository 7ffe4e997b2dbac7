package publish

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// connectLimit is the time for one connection, with the process that Incus starts for it.
const connectLimit = 5 * time.Second

var errSilent = errors.New("no answer")

// connect opens a connection from within an instance, and closes it again.
func (p *Publisher) connect(ctx context.Context, i *inventory.Instance, address string, port int) error {
	ctx, stop := context.WithTimeoutCause(ctx, connectLimit, errSilent)
	defer stop()
	conn, err := p.env.Incus.PortForward(ctx, i.Name, address, port)
	if err != nil {
		return errors.Join(err, context.Cause(ctx))
	}
	_ = conn.Close()
	return nil
}

// gateway returns the managed bridge of a container, and the server's IPv4 address on it if bindings has read that.
func (p *Publisher) gateway(i *inventory.Instance) (bridge string, address netip.Addr) {
	bridge = inventory.ManagedNetwork(i.Devices)
	if network := p.server.networks[bridge]; network != nil && network.Type == "bridge" && !i.VM {
		prefix, _ := netip.ParsePrefix(network.Config["ipv4.address"])
		address = prefix.Addr()
	}
	return bridge, address
}

// wake makes an instance send a packet to the server. Incus 7.0 takes the target of NAT from the neighbour table, which each change of the
// bridge empties.
func (p *Publisher) wake(ctx context.Context, i *inventory.Instance) {
	if _, gateway := p.gateway(i); gateway.IsValid() {
		_ = p.connect(ctx, i, gateway.String(), 53) // a refusal does as well
	}
}

// Verify tries the TCP ports that were opened since its last call, and describes those that don't answer. The instance itself connects to the
// server's port. Like a connection from another machine, and unlike one from the server, that passes NAT and the rules for forwarding.
func (p *Publisher) Verify(ctx context.Context) []string {
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return nil
	}
	var tries sync.WaitGroup
	texts := make([]string, len(p.untried))
	for n, o := range p.untried {
		tries.Go(func() { texts[n] = p.verify(ctx, o.instance, o.port) })
	}
	tries.Wait()
	p.untried = nil
	slices.Sort(texts)
	return slices.DeleteFunc(slices.Compact(texts), func(text string) bool { return text == "" })
}

// opening is a port, or a range, that an instance has got.
type opening struct {
	instance *inventory.Instance
	port     app.Published
}

func (p *Publisher) verify(ctx context.Context, i *inventory.Instance, port app.Published) string {
	bridge, address := p.gateway(i)
	if !address.IsValid() || i.IPv4 == "" || port.Protocol != "tcp" || !port.Address.Is4() {
		return ""
	}
	if !port.Wildcard() {
		address = port.Address
	}
	clock := p.env.Reader.Clock
	for end := clock.Now().Add(natDelay); ; {
		err := p.connect(ctx, i, address.String(), port.Listen)
		failed := errors.Is(err, errSilent) || errors.Is(err, incus.ErrPortClosed)
		if !failed || p.connect(ctx, i, i.IPv4, port.Target) != nil { // the health checks report a port on which nothing listens
			return ""
		}
		if clock.Now().After(end) {
			return fmt.Sprintf("%s listens on port %d, but port %d of the server doesn't lead there. Most likely the server's firewall doesn't forward "+
				"packets for the bridge %s, as when Docker or ufw is installed. The instance keeps running. Add the rule from "+
				`"A firewall on the server" in the networking guide; it needs no further apply.`, i.Name, port.Target, port.Listen, bridge)
		}
		if clock.Sleep(ctx, time.Second/2) != nil {
			return ""
		}
	}
}
