package incus

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// NetworkLoadBalancer distributes the connections to a listen address among instances. Only OVN networks support load balancers.
type NetworkLoadBalancer struct {
	ListenAddress string                       `json:"listen_address"`
	Description   string                       `json:"description"`
	Config        map[string]string            `json:"config"`
	Backends      []NetworkLoadBalancerBackend `json:"backends"`
	Ports         []NetworkLoadBalancerPort    `json:"ports"`
}

// NetworkLoadBalancerBackend is an address and port that receives connections. TargetPort defaults to the listen port.
type NetworkLoadBalancerBackend struct {
	Name          string `json:"name"`
	Description   string `json:"description"`
	TargetAddress string `json:"target_address"`
	TargetPort    string `json:"target_port"`
}

// NetworkLoadBalancerPort is a rule of a load balancer. It must name at least one backend.
type NetworkLoadBalancerPort struct {
	Description   string   `json:"description"`
	Protocol      string   `json:"protocol"` // "tcp" or "udp"
	ListenPort    string   `json:"listen_port"`
	TargetBackend []string `json:"target_backend"`
}

// GetNetworkLoadBalancers lists the load balancers of a network. The list is empty if the network's type doesn't support them. Concurrent callers share
// the result; see sharedList.
func (c *Client) GetNetworkLoadBalancers(ctx context.Context, network string) ([]NetworkLoadBalancer, error) {
	k := call{path: apiPath("networks", network, "load-balancers"), query: url.Values{"recursion": {"1"}}}
	all, err := sharedRead(ctx, c, k, func(ctx context.Context) ([]NetworkLoadBalancer, error) {
		var all []NetworkLoadBalancer
		// ErrInvalid means an unsupported type. Convert it here, inside sharedRead, because errors are not cached.
		if _, err := c.get(ctx, k, &all); !errors.Is(err, ErrInvalid) {
			return all, err
		}
		return nil, nil
	})
	return slices.Clone(all), err
}

// GetNetworkLoadBalancer returns the load balancer with the given listen address.
func (c *Client) GetNetworkLoadBalancer(ctx context.Context, network, listen string) (*NetworkLoadBalancer, error) {
	var balancer NetworkLoadBalancer
	if _, err := c.get(ctx, call{path: apiPath("networks", network, "load-balancers", listen)}, &balancer); err != nil {
		return nil, err
	}
	return &balancer, nil
}

// CreateNetworkLoadBalancer creates a load balancer. It returns ErrAlreadyExists if there is already one for the listen address.
func (c *Client) CreateNetworkLoadBalancer(ctx context.Context, network string, balancer NetworkLoadBalancer) error {
	return c.write(ctx, call{method: http.MethodPost, path: apiPath("networks", network, "load-balancers"), body: balancer.withoutNils()})
}

// PatchNetworkLoadBalancer replaces the description, the backends and the ports of a load balancer, and sets the given config keys. Incus
// 7.0 ignores ETags for load balancers. It returns before OVN has applied the change.
func (c *Client) PatchNetworkLoadBalancer(ctx context.Context, network string, balancer NetworkLoadBalancer) error {
	path := apiPath("networks", network, "load-balancers", balancer.ListenAddress)
	return c.write(ctx, call{method: http.MethodPatch, path: path, body: balancer.withoutNils()})
}

// DeleteNetworkLoadBalancer deletes a load balancer.
func (c *Client) DeleteNetworkLoadBalancer(ctx context.Context, network, listen string) error {
	return c.write(ctx, call{method: http.MethodDelete, path: apiPath("networks", network, "load-balancers", listen)})
}

// withoutNils returns a copy whose nil fields are replaced with empty ones, because Incus keeps the stored lists if a patch contains null.
func (b NetworkLoadBalancer) withoutNils() NetworkLoadBalancer {
	if b.Config == nil {
		b.Config = map[string]string{}
	}
	b.Backends, b.Ports = append([]NetworkLoadBalancerBackend{}, b.Backends...), append([]NetworkLoadBalancerPort{}, b.Ports...)
	return b
}

// MissingBackend returns the address of the backend if err says that Incus rejected a load balancer because of a missing backend, and "" otherwise. With
// health checks enabled, every backend must be an existing instance, and on Incus 6.0.4 a running one.
func MissingBackend(err error) string {
	var refused *Error
	if !errors.As(err, &refused) {
		return ""
	}
	_, rest, _ := strings.Cut(refused.Message, `find a logical switch port for "`)
	address, _, _ := strings.Cut(rest, `"`)
	return address
}
