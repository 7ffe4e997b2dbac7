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

// This file tests that newly opened ports really reach their instance, which a firewall on the host can prevent. The test connections come from the
// launcher, the provider's program inside each container.

// connectTimeout is the timeout for one test connection, including the start of the process that makes it.
const connectTimeout = 10 * time.Second

// connect makes the launcher in an instance open a TCP connection. It returns the launcher's exit status, or -1 if it couldn't be run. The
// port-forward API of Incus 7.0.2 is no alternative, because it connects only to an instance's own addresses.
func (p *Publisher) connect(ctx context.Context, i *inventory.Instance, address string, port int) int {
	ctx, stop := context.WithTimeout(ctx, connectTimeout)
	defer stop()
	result, err := p.env.Incus.ExecInstance(ctx, i.Name, incus.ExecPost{Command: []string{launcher.Path, launcher.Connect, fmt.Sprint(address, ":", port)}})
	if err != nil {
		return -1
	}
	return result.ExitCode
}

// gateway returns the managed network of an instance, and the host's IPv4 address on it, which is the target of test connections. The address is zero if
// no such connection can be made: the instance has no launcher, the network is not a bridge, or the network is not in the cache p.server.networks. It is
// added to that cache when the instance's ports are opened.
func (p *Publisher) gateway(i *inventory.Instance) (bridge string, address netip.Addr) {
	bridge = inventory.ManagedNetwork(i.Devices)
	if network := p.server.networks[bridge]; network != nil && network.Type == "bridge" && i.Config[launcher.Key] != "" {
		prefix, _ := netip.ParsePrefix(network.Config["ipv4.address"])
		address = prefix.Addr()
	}
	return bridge, address
}

// refreshNeighborEntry makes an instance send a packet to the host, so that the host's neighbor table has its address. Incus 7.0 looks in that table
// for the address to which NAT forwards the instance's ports, and each change of the bridge empties the table.
func (p *Publisher) refreshNeighborEntry(ctx context.Context, i *inventory.Instance) {
	if _, gateway := p.gateway(i); gateway.IsValid() {
		p.connect(ctx, i, gateway.String(), dnsPort) // it doesn't matter whether the connection is accepted
	}
}

// Verify tests the TCP ports that were opened since its last call, and returns a message for each port that doesn't respond.
//
// The instance itself connects to the host's port. Like a connection from another machine, and unlike one from the host, this connection passes
// through NAT and the firewall's forwarding rules.
func (p *Publisher) Verify(ctx context.Context) []string {
	select {
	case p.lock <- struct{}{}: // a mutex for which the wait can be cancelled
		defer func() { <-p.lock }()
	case <-ctx.Done():
		return nil
	}

	var wg sync.WaitGroup
	messages := make([]string, len(p.unverifiedPorts))
	for n, o := range p.unverifiedPorts {
		wg.Go(func() { messages[n] = p.verifyPort(ctx, o.instance, o.port) })
	}
	wg.Wait()
	p.unverifiedPorts = nil
	slices.Sort(messages)
	return slices.DeleteFunc(slices.Compact(messages), func(text string) bool { return text == "" })
}

// openedPort is a port or port range that has been routed to an instance.
type openedPort struct {
	instance *inventory.Instance
	port     app.Published
}

// verifyPort returns a message if a port still doesn't reach the instance after natSetupDelay, the time that Incus may need to set up NAT.
// It returns "" if the port works or can't be tested.
func (p *Publisher) verifyPort(ctx context.Context, i *inventory.Instance, port app.Published) string {
	bridge, address := p.gateway(i)
	if !address.IsValid() || i.IPv4 == "" || port.Protocol != "tcp" || !port.Address.Is4() {
		return ""
	}
	if !port.IsWildcard() {
		address = port.Address
	}

	clock := p.env.Reader.Clock
	for end := clock.Now().Add(natSetupDelay); ; {
		// Go on only if the host's port gives no response although a direct connection succeeds (status 0). If that fails too, the software
		// isn't listening, which is for the health checks to report.
		if p.connect(ctx, i, address.String(), port.Listen) != launcher.NoAnswer || p.connect(ctx, i, i.IPv4, port.Target) != 0 {
			return ""
		}
		if clock.Now().After(end) {
			return fmt.Sprintf("%s listens on port %d, but port %d of the server doesn't lead there. Most likely the server's firewall doesn't forward "+
				"packets for the bridge %s, as when Docker or ufw is installed. The instance keeps running. Add the rule from "+
				`"A firewall on the server" (%s); it needs no further apply.`,
				i.Name, port.Target, port.Listen, bridge, app.ManualURL+"guides/networking.md#a-firewall-on-the-server")
		}
		if clock.Sleep(ctx, time.Second/2) != nil {
			return ""
		}
	}
}
