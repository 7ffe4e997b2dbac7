package health

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file checks that an instance with both an IPv4 and an IPv6 address listens on the address that its traffic will use. The other health checks
// accept a response at either address, so they would pass software that clients can't reach.

// Traffic describes the ports at which an App's instances receive connections.
type Traffic struct {
	EndpointPorts []int           // TCP ports that the App's endpoint forwards to, in the IP family of its listen address (Checker.Listen)
	ProxyPorts    []int           // TCP ports that reverse proxies would connect to, at the IPv4 address
	Published     []app.Published // ports that are published on the server
	// Proxied reports whether another App is a proxy for this App.
	Proxied func(ctx context.Context) bool
}

// checkListenAddresses returns an error if a new instance accepts connections only at the address that its traffic doesn't use.
func (c *Checker) checkListenAddresses(ctx context.Context, s *Monitored) error {
	isNew := s.CreatedByRun != ""
	if !isNew || len(s.Seen.Addresses()) < 2 {
		return nil
	}

	for _, port := range c.Traffic.EndpointPorts {
		if err := c.checkPortAddress(ctx, s, s.Seen.AddressFor(c.Listen), port); err != nil {
			return fmt.Errorf("%w, to which the endpoint %s forwards. Configure the software to listen on all addresses", err, c.Listen)
		}
	}

	for _, p := range c.Traffic.Published {
		trafficAddress := s.Seen.IPv4
		if p.Address.Is6() && !p.Address.IsLoopback() {
			trafficAddress = s.Seen.IPv6
		}
		if p.Protocol != "tcp" {
			continue
		}
		if err := c.checkPortAddress(ctx, s, trafficAddress, p.Target); err != nil {
			return fmt.Errorf("%w, to which the port %q leads. Configure the software to listen on all addresses", err, p)
		}
	}

	// If the health check probes a port that the image exposes, only that port is checked for the proxies.
	ports := c.Traffic.ProxyPorts
	if port := storedImageCheck(c.Type, s.App, s.Seen).asHealth().Port(); port != 0 {
		ports = []int{port}
	}
	for _, port := range ports {
		if err := c.checkPortAddress(ctx, s, s.Seen.IPv4, port); err != nil && c.Traffic.Proxied(ctx) {
			return fmt.Errorf("%w, which other Apps use. Configure the software to listen on all addresses", err)
		}
	}
	return nil
}

// checkPortAddress returns an error if a port is closed at trafficAddress, but open at the instance's other address. A port that is closed at both
// addresses is no error, because the software may not use it.
func (c *Checker) checkPortAddress(ctx context.Context, s *Monitored, trafficAddress string, port int) error {
	isOpenAt := func(address string) bool {
		ctx, stop := context.WithTimeout(ctx, c.Timeout)
		defer stop()
		return c.Prober.TCP(ctx, renderer.Target{Instance: s.Name, Addresses: []string{address}}, renderer.TCPProbe{Port: port}) == nil
	}
	other := slices.DeleteFunc(s.Seen.Addresses(), func(address string) bool { return address == trafficAddress })[0]
	if isOpenAt(trafficAddress) || !isOpenAt(other) || isOpenAt(trafficAddress) { // the port may have opened between the first two attempts
		return nil
	}
	return fmt.Errorf("port %d accepts connections at %s, but not at %s", port, other, trafficAddress)
}
