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

// Ports tells the health gate where the App's instances get their connections.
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

// WarnOfClosedTargets warns if an instance doesn't listen on a target port after the endpoint or the published ports were switched. It skips
// the App type's own ports, the health check port, and ranges, of which software uses only a part.
func (r *Router) WarnOfClosedTargets(ctx context.Context, instance string) {
	check := func(port int, title, advice string) {
		if port == r.route.App.Health.Port() || slices.Contains(r.route.typePorts(), port) {
			return
		}
		for _, hint := range r.ClosedPort(ctx, instance, port) {
			r.warn(title, "%s %s the port that the software listens on.", hint, advice)
		}
	}
	for _, port := range r.route.targetPorts() {
		if r.Switched() {
			check(port, "Endpoint port is closed", "Set target in endpoint.ports to")
		}
	}
	for _, p := range r.route.App.Ports {
		if p.Protocol == "tcp" && p.Count == 1 && r.route.Ports.Switched() {
			check(p.Target, "Published port is closed", fmt.Sprintf("In the entry %q of ports, the last number must be", p))
		}
	}
}

// ClosedPort returns a hint if the instance isn't listening on port. It returns nil if the instance has no open ports at all.
func (r *Router) ClosedPort(ctx context.Context, instance string, port int) []string {
	if port == 0 {
		return nil
	}
	ctx, stop := context.WithTimeout(ctx, retry.ShortCheckTimeout)
	defer stop()
	open, err := sockets.Open(ctx, r.incus, instance)
	if err != nil || len(open.TCP) == 0 || slices.Contains(open.TCP, port) {
		return nil
	}
	list := strings.Trim(strings.ReplaceAll(fmt.Sprint(open.TCP), " ", ", "), "[]")
	return []string{fmt.Sprintf("%s accepts connections on port %s, but not on port %d.", instance, list, port)}
}
