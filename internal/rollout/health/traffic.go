package health

import (
	"context"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Traffic says where an App's instances get their connections. The other health checks accept an answer at either address of an instance.
type Traffic struct {
	EndpointPorts []int // TCP ports to which the endpoint forwards, at the address of the same IP version as Checker.Listen
	ProxyPorts    []int // TCP ports to which proxies would connect, at the IPv4 address
	Published     []app.Published
	// Proxied reports whether another App is a proxy for this App.
	Proxied func(ctx context.Context) bool
}

// reachable returns an error if a new instance accepts connections only at the address that traffic doesn't use.
func (c *Checker) reachable(ctx context.Context, s *Monitored) error {
	if s.Run == "" || len(s.Seen.Addresses()) < 2 {
		return nil
	}
	for _, port := range c.Traffic.EndpointPorts {
		if err := c.listensElsewhere(ctx, s, s.Seen.AddressFor(c.Listen), port); err != nil {
			return fmt.Errorf("%w, to which the endpoint %s forwards. Configure the software to listen on all addresses", err, c.Listen)
		}
	}
	for _, p := range c.Traffic.Published {
		used := s.Seen.IPv4
		if p.Address.Is6() && !p.Address.IsLoopback() {
			used = s.Seen.IPv6
		}
		if p.Protocol != "tcp" {
			continue
		}
		if err := c.listensElsewhere(ctx, s, used, p.Target); err != nil {
			return fmt.Errorf("%w, to which the port %q leads. Configure the software to listen on all addresses", err, p)
		}
	}
	ports := c.Traffic.ProxyPorts
	if port := checkOfInstance(c.Type, s.App, s.Seen).health().Port(); port != 0 {
		ports = []int{port}
	}
	for _, port := range ports {
		if err := c.listensElsewhere(ctx, s, s.Seen.IPv4, port); err != nil && c.Traffic.Proxied(ctx) {
			return fmt.Errorf("%w, which other Apps use. Configure the software to listen on all addresses", err)
		}
	}
	return nil
}

// listensElsewhere returns an error if a port is closed at one address of the instance, but open at the other. A port that is closed at both
// may be unused.
func (c *Checker) listensElsewhere(ctx context.Context, s *Monitored, used string, port int) error {
	open := func(address string) bool {
		ctx, stop := context.WithTimeout(ctx, c.Timeout)
		defer stop()
		return c.Look.TCP(ctx, renderer.Target{Instance: s.Name, Addresses: []string{address}}, renderer.TCPProbe{Port: port}) == nil
	}
	other := slices.DeleteFunc(s.Seen.Addresses(), func(address string) bool { return address == used })[0]
	if open(used) || !open(other) || open(used) { // the port may have opened between the first two attempts
		return nil
	}
	return fmt.Errorf("port %d accepts connections at %s, but not at %s", port, other, used)
}
