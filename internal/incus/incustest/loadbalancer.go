package incustest

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// The networks of WithOverlay.
const (
	// OverlayNetwork is an OVN network with the subnet 10.98.0.0/24. Its uplink is DefaultNetwork.
	OverlayNetwork = "overlay"
	// OverlayRoutes is the range of listen addresses that the uplink allows.
	OverlayRoutes = "10.99.1.0/24"
)

// WithOverlay adds OverlayNetwork.
func WithOverlay() Option {
	return func(s *Server) {
		n := newNetwork(OverlayNetwork, "ovn", "10.98.0.1/24")
		n.Config["network"], n.Config["volatile.network.ipv4.address"] = DefaultNetwork, "10.99.0.250"
		s.network(DefaultNetwork).Config["ipv4.routes"] = OverlayRoutes
		s.networks = append(s.networks, n)
	}
}

// balancerKey identifies a load balancer.
type balancerKey struct{ network, listen string }

// LoadBalancer returns the load balancer of a network with the given listen address.
func (s *Server) LoadBalancer(network, listen string) (incus.NetworkLoadBalancer, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	balancer, ok := s.balancers[balancerKey{network, listen}]
	return balancer, ok
}

// routeLoadBalancers registers the API for load balancers. Each handler is called with the server's lock held, after the network and any load balancer in
// the path have been found.
func (s *Server) routeLoadBalancers(mux *http.ServeMux) {
	s.balancers = map[balancerKey]incus.NetworkLoadBalancer{}
	const all = " /1.0/networks/{network}/load-balancers"
	for pattern, handle := range map[string]func(*http.Request, *network) (reply, error){
		"GET" + all:                  s.listBalancers,
		"POST" + all:                 s.postBalancer,
		"GET" + all + "/{listen}":    s.getBalancer,
		"PATCH" + all + "/{listen}":  s.patchBalancer,
		"DELETE" + all + "/{listen}": s.deleteBalancer,
	} {
		mux.Handle(pattern, s.answering(func(r *http.Request) (reply, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			n, err := s.forwarding(r)
			if err != nil {
				return nil, err
			}

			if n.Type != "ovn" {
				return nil, fail(http.StatusBadRequest, `Network driver "`+n.Type+`" does not support load balancers`)
			}
			listen := r.PathValue("listen")
			if _, ok := s.balancers[balancerKey{n.Name, listen}]; listen != "" && !ok {
				return nil, fail(http.StatusNotFound, "Network load balancer not found")
			}
			return handle(r, n)
		}))
	}
}

func balancerURL(n *network, listen string) string {
	return "/1.0/networks/" + n.Name + "/load-balancers/" + listen
}

func (s *Server) listBalancers(r *http.Request, n *network) (reply, error) {
	var shown []incus.NetworkLoadBalancer
	for k, balancer := range s.balancers {
		if k.network == n.Name {
			shown = append(shown, balancer)
		}
	}
	slices.SortFunc(shown, func(a, b incus.NetworkLoadBalancer) int { return strings.Compare(a.ListenAddress, b.ListenAddress) })
	return list(r, shown, func(b incus.NetworkLoadBalancer) string { return balancerURL(n, b.ListenAddress) }), nil
}

func (s *Server) getBalancer(r *http.Request, n *network) (reply, error) {
	return object(s.balancers[balancerKey{n.Name, r.PathValue("listen")}]), nil
}

func (s *Server) postBalancer(r *http.Request, n *network) (reply, error) {
	var post incus.NetworkLoadBalancer
	if err := read(r, &post); err != nil {
		return nil, err
	}
	k := balancerKey{n.Name, post.ListenAddress}
	if _, taken := s.balancers[k]; taken {
		return nil, fail(http.StatusConflict, "Failed creating load balancer: A load balancer for that listen address already exists")
	}

	listen, err := netip.ParseAddr(post.ListenAddress)
	if err != nil {
		return nil, refuse("Failed creating load balancer: Invalid load balancer listen address %s", post.ListenAddress)
	}
	uplink := s.network(n.Config["network"])
	if routes, _ := netip.ParsePrefix(uplink.Config["ipv4.routes"]); !routes.Contains(listen) && !uplink.subnet.Contains(listen) {
		return nil, fail(http.StatusBadRequest, `Failed creating load balancer: Uplink network doesn't contain "`+post.ListenAddress+`/32" in its routes`)
	}
	if n.forwards[listen] != nil {
		return nil, refuse("Failed creating load balancer: Load balancer listen address %q overlaps with another network or NIC", listen.String()+"/32")
	}
	if err := s.checkBalancer(n, post); err != nil {
		return nil, refuse("Failed creating load balancer: %s", err)
	}

	s.balancers[k] = post
	return created(balancerURL(n, post.ListenAddress)), nil
}

// patchBalancer updates a load balancer. Like Incus, it ignores If-Match.
func (s *Server) patchBalancer(r *http.Request, n *network) (reply, error) {
	var patch incus.NetworkLoadBalancer
	if err := read(r, &patch); err != nil {
		return nil, err
	}
	k := balancerKey{n.Name, r.PathValue("listen")}
	changed := s.balancers[k]
	changed.Description, changed.Config = patch.Description, maps.Clone(changed.Config)
	maps.Copy(changed.Config, patch.Config)
	maps.DeleteFunc(changed.Config, func(_, value string) bool { return value == "" })
	if patch.Backends != nil {
		changed.Backends = patch.Backends
	}
	if patch.Ports != nil {
		changed.Ports = patch.Ports
	}

	if err := s.checkBalancer(n, changed); err != nil {
		return nil, refuse("Failed updating load balancer: %s", err)
	}
	s.balancers[k] = changed
	return empty(), nil
}

func (s *Server) deleteBalancer(r *http.Request, n *network) (reply, error) {
	delete(s.balancers, balancerKey{n.Name, r.PathValue("listen")})
	return empty(), nil
}

var balancerOptions = []string{"healthcheck", "healthcheck.interval", "healthcheck.timeout", "healthcheck.success_count", "healthcheck.failure_count"}

// checkBalancer validates a load balancer like Incus 6.0.4, on which only running instances have a port in OVN.
func (s *Server) checkBalancer(n *network, balancer incus.NetworkLoadBalancer) error {
	for name := range balancer.Config {
		if !slices.Contains(balancerOptions, name) && !strings.HasPrefix(name, "user.") {
			return refuse("Invalid option %q", name)
		}
	}

	backends := map[string]incus.NetworkLoadBalancerBackend{}
	for at, backend := range balancer.Backends {
		if _, twice := backends[backend.Name]; twice {
			return refuse("Duplicate name %q in backend specification %d", backend.Name, at)
		}
		if target, _ := netip.ParseAddr(backend.TargetAddress); !n.subnet.Contains(target) {
			return refuse("Target address is not within the network subnet for backend %q", backend.Name)
		}
		backends[backend.Name] = backend
	}

	var rules incus.NetworkForward // the ports are validated like those of a network forward
	for at, port := range balancer.Ports {
		if len(port.TargetBackend) == 0 {
			return refuse("Failed applying OVN load balancer: Missing VIP target(s)")
		}
		for _, name := range port.TargetBackend {
			backend, ok := backends[name]
			if !ok {
				return refuse("Invalid target backend name %q in port specification %d", name, at)
			}
			if balancer.Config["healthcheck"] == "true" && !s.runsAt(backend.TargetAddress) {
				return refuse("Failed applying OVN load balancer: Couldn't find a logical switch port for %q", backend.TargetAddress)
			}
		}
		rules.Ports = append(rules.Ports, incus.NetworkForwardPort{
			Protocol: port.Protocol, ListenPort: port.ListenPort, TargetAddress: n.subnet.Addr().String(),
		})
	}
	return n.check(rules)
}

// runsAt reports whether a running instance has the given address.
func (s *Server) runsAt(address string) bool {
	for _, i := range s.instances {
		if i.Running() && slices.Contains(slices.Collect(maps.Values(i.addresses)), netip.MustParseAddr(address)) {
			return true
		}
	}
	return false
}
