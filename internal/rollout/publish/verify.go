package publish

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// connectLimit is the time for one connection, with the process that Incus starts for it.
const connectLimit = 10 * time.Second

// connect has the launcher of an instance try a connection. It returns the exit status, or -1. The API port-forward of Incus 7.0.2 is only
// for an instance's own addresses.
func (p *Publisher) connect(ctx context.Context, i *inventory.Instance, address string, port int) int {
	ctx, stop := context.WithTimeout(ctx, connectLimit)
	defer stop()
	result, err := p.env.Incus.ExecInstance(ctx, i.Name, incus.ExecPost{Command: []string{launcher.Path, launcher.Connect, fmt.Sprint(address, ":", port)}})
	if err != nil {
		return -1
	}
	return result.ExitCode
}

// gateway returns the managed bridge of a container with a launcher, and the server's IPv4 address on it if bindings has read that.
func (p *Publisher) gateway(i *inventory.Instance) (bridge string, address netip.Addr) {
	bridge = inventory.ManagedNetwork(i.Devices)
	if network := p.server.networks[bridge]; network != nil && network.Type == "bridge" && i.Config[launcher.Key] != "" {
		prefix, _ := netip.ParsePrefix(network.Config["ipv4.address"])
		address = prefix.Addr()
	}
	return bridge, address
}

// wake makes an instance send a packet to the server. Incus 7.0 takes the target of NAT from the neighbour table, which each change of the
// bridge empties.
func (p *Publisher) wake(ctx context.Context, i *inventory.Instance) {
	if _, gateway := p.gateway(i); gateway.IsValid() {
		p.connect(ctx, i, gateway.String(), 53) // a refusal does as well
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
		// The health checks report a port on which nothing listens.
		if p.connect(ctx, i, address.String(), port.Listen) != launcher.NoAnswer || p.connect(ctx, i, i.IPv4, port.Target) != 0 {
			return ""
		}
		if clock.Now().After(end) {
			return fmt.Sprintf("%s listens on port %d, but port %d of the server doesn't lead there. Most likely the server's firewall doesn't forward "+
				"packets for the bridge %s, as when Docker or ufw is installed. The instance keeps running. Add the rule from "+
				`"A firewall on the server" (%s); it needs no further apply.`,
				i.Name, port.Target, port.Listen, bridge, app.Manual+"guides/networking.md#a-firewall-on-the-server")
		}
		if clock.Sleep(ctx, time.Second/2) != nil {
			return ""
		}
	}
}
