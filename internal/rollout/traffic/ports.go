package traffic

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file works out the ports on which an App's instances receive connections, and warns if the software doesn't listen on one of them.
//
// Clients come through the App's endpoint (a network forward or load balancer), through published ports of the host, or through a dependent App
// such as a proxy. The "target" of an endpoint's port or of a published port is the port in the instance.

// Ports returns the ports on which the App's instances receive connections, for the health checks that a new instance must pass.
func (r *Router) Ports() health.Traffic {
	return health.Traffic{EndpointPorts: r.route.targetPorts(), Published: r.route.App.Ports, ProxyPorts: r.route.typePorts(), Proxied: r.dependents.Proxied}
}

// ports returns the TCP ports on which the App's instances serve.
func (r Route) ports() []int {
	all := slices.Concat(r.typePorts(), r.targetPorts())
	for _, f := range r.Before.Forwards { // old instances have connections on the previous ports
		all = append(all, tcpTargets(f.Ports)...)
	}
	all = append(all, app.PublishedTargets(r.App.Ports)...)
	for _, i := range r.Before.Instances() {
		all = append(all, app.PublishedTargets(app.PortsOf(i.Config))...)
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// typePorts returns the ports on which the App type's software is known to listen, if the type declares any.
func (r Route) typePorts() []int {
	if known, ok := r.Type.(renderer.Ports); ok {
		return known.Ports(r.App)
	}
	return nil
}

// targetPorts returns the TCP ports to which the endpoint forwards.
func (r Route) targetPorts() []int {
	if r.Endpoint == nil {
		return nil
	}
	return tcpTargets(r.Endpoint.Ports)
}

func tcpTargets(ports []app.Port) (all []int) {
	for _, p := range ports {
		if p.Protocol == "tcp" {
			all = append(all, p.Target)
		}
	}
	return all
}

// WarnOfClosedTargets warns if this apply has pointed the endpoint or a published port at a port on which the instance doesn't listen. It skips the
// App type's own ports and the health check port. It also skips port ranges, because software often uses only a part of a range.
func (r *Router) WarnOfClosedTargets(ctx context.Context, instance string) {
	warnIfClosed := func(port int, title, advice string) {
		if port == r.route.App.Health.Port() || slices.Contains(r.route.typePorts(), port) {
			return
		}
		for _, hint := range r.ClosedPortHints(ctx, instance, port) {
			r.warn(title, "%s %s the port that the software listens on.", hint, advice)
		}
	}

	for _, port := range r.route.targetPorts() {
		if r.HasSwitched() {
			warnIfClosed(port, "Endpoint port is closed", "Set target in endpoint.ports to")
		}
	}
	for _, p := range r.route.App.Ports {
		if p.Protocol == "tcp" && p.Count == 1 && r.route.Ports.HasOpenedPorts() {
			warnIfClosed(p.Target, "Published port is closed", fmt.Sprintf("In the entry %q of ports, the last number must be", p))
		}
	}
}

// ClosedPortHints returns a message for the user if the instance listens on other TCP ports, but not on port. Otherwise, or if the open ports can't be
// read, it returns nil.
func (r *Router) ClosedPortHints(ctx context.Context, instance string, port int) []string {
	if port == 0 {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	open, err := sockets.Open(ctx, r.incus, instance)
	if err != nil || len(open.TCP) == 0 || slices.Contains(open.TCP, port) {
		return nil
	}

	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(open.TCP), " ", ", "), "[]") // such as "80, 443"
	return []string{fmt.Sprintf("%s accepts connections on port %s, but not on port %d.", instance, list, port)}
}
