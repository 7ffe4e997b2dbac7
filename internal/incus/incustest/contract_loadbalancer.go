package incustest

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// RunLoadBalancerContract runs the contract tests (see RunContract) for load balancers. The target's Network must be an OVN network whose uplink is a
// managed bridge, and listen must be an unused address in the uplink's routes.
func RunLoadBalancerContract(t *testing.T, target Target, listen string) {
	c := &contract{T: t, Target: target, ctx: t.Context()}
	name := c.running()
	address := c.addressOf(name).String()
	same(c, "recorded address", c.get(name).Config["volatile.eth0.last_state.ip_addresses"], address)
	c.Cleanup(func() { _ = c.Client.DeleteNetworkLoadBalancer(context.Background(), c.Network, listen) })

	newValid := func() incus.NetworkLoadBalancer {
		return incus.NetworkLoadBalancer{
			ListenAddress: listen, Description: "created by the contract tests", Config: map[string]string{"healthcheck": "true", "user.mark": "1"},
			Backends: []incus.NetworkLoadBalancerBackend{{Name: "default/web-g0:8080", Description: "web-g0", TargetAddress: address, TargetPort: "8080"}},
			Ports:    []incus.NetworkLoadBalancerPort{{Protocol: "tcp", ListenPort: "80", TargetBackend: []string{"default/web-g0:8080"}}},
		}
	}
	c.invalidBalancers(newValid)
	c.balancerLifecycle(newValid())

	network, err := c.Client.GetNetwork(c.ctx, c.Network)
	c.must(err)
	none, err := c.Client.GetNetworkLoadBalancers(c.ctx, network.Config["network"])
	c.must(err)
	same(c, "load balancers of a bridge", len(none), 0)
	_, err = c.Client.GetNetworkLoadBalancers(c.ctx, "nosuch")
	c.wants(err, incus.ErrNotFound)
}

// balancerLifecycle checks creating, listing, patching and deleting a valid load balancer.
func (c *contract) balancerLifecycle(balancer incus.NetworkLoadBalancer) {
	listen := balancer.ListenAddress
	_, err := c.Client.GetNetworkLoadBalancer(c.ctx, c.Network, listen)
	c.wants(err, incus.ErrNotFound)
	c.wants(c.Client.PatchNetworkLoadBalancer(c.ctx, c.Network, balancer), incus.ErrNotFound)
	c.must(c.Client.CreateNetworkLoadBalancer(c.ctx, c.Network, balancer))
	c.wants(c.Client.CreateNetworkLoadBalancer(c.ctx, c.Network, balancer), incus.ErrAlreadyExists)

	stale := balancer
	stale.Backends = slices.Clone(balancer.Backends)
	stale.Backends[0].TargetAddress = c.unusedAddress()
	err = c.Client.PatchNetworkLoadBalancer(c.ctx, c.Network, stale)
	c.wants(err, incus.ErrInvalid)
	same(c, "backend without an instance", incus.MissingBackend(err), c.unusedAddress())

	all, err := c.Client.GetNetworkLoadBalancers(c.ctx, c.Network)
	c.must(err)
	at := slices.IndexFunc(all, func(b incus.NetworkLoadBalancer) bool { return b.ListenAddress == listen })
	if at < 0 {
		c.Fatalf("the load balancer is not listed: %+v", all)
	}
	same(c, "description", all[at].Description, balancer.Description)
	equal(c, "backends after a refused patch", all[at].Backends, balancer.Backends)
	equal(c, "backends of the port", all[at].Ports[0].TargetBackend, balancer.Ports[0].TargetBackend)

	emptied := incus.NetworkLoadBalancer{ListenAddress: listen, Config: map[string]string{"user.mark": "", "user.other": "2"}}
	c.must(c.Client.PatchNetworkLoadBalancer(c.ctx, c.Network, emptied))
	got, err := c.Client.GetNetworkLoadBalancer(c.ctx, c.Network, listen)
	c.must(err)
	same(c, "ports and backends after a patch without any", len(got.Ports)+len(got.Backends), 0)
	equal(c, "kept, cleared and new key", []string{got.Config["healthcheck"], got.Config["user.mark"], got.Config["user.other"]}, []string{"true", "", "2"})

	c.must(c.Client.DeleteNetworkLoadBalancer(c.ctx, c.Network, listen))
	c.wants(c.Client.DeleteNetworkLoadBalancer(c.ctx, c.Network, listen), incus.ErrNotFound)
}

// unusedAddress returns an address of the network that no instance of a test gets.
func (c *contract) unusedAddress() string {
	address := c.subnet().Masked().Addr()
	for range 240 {
		address = address.Next()
	}
	return address.String()
}

// invalidBalancers checks that the server rejects invalid variations of the load balancer that newValid returns.
func (c *contract) invalidBalancers(newValid func() incus.NetworkLoadBalancer) {
	for name, change := range map[string]func(*incus.NetworkLoadBalancer){
		"address outside the uplink's routes": func(b *incus.NetworkLoadBalancer) { b.ListenAddress = "203.0.113.207" },
		"target outside the subnet":           func(b *incus.NetworkLoadBalancer) { b.Backends[0].TargetAddress = "192.0.2.1" },
		"duplicate backends":                  func(b *incus.NetworkLoadBalancer) { b.Backends = append(b.Backends, b.Backends[0]) },
		"duplicate ports":                     func(b *incus.NetworkLoadBalancer) { b.Ports = append(b.Ports, b.Ports[0]) },
		"unknown backend":                     func(b *incus.NetworkLoadBalancer) { b.Ports[0].TargetBackend = []string{"nosuch"} },
		"port without backends":               func(b *incus.NetworkLoadBalancer) { b.Ports[0].TargetBackend = nil },
		"unknown configuration key":           func(b *incus.NetworkLoadBalancer) { b.Config["nosuch"] = "1" },
	} {
		balancer := newValid()
		change(&balancer)
		if err := c.Client.CreateNetworkLoadBalancer(c.ctx, c.Network, balancer); !errors.Is(err, incus.ErrInvalid) {
			c.Errorf("%s: got %v, want %v", name, err, incus.ErrInvalid)
		}
	}
}
