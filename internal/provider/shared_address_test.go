package provider_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func onPort(name string, port int, more ...values) values {
	endpoint := values{"listen_address": "10.99.1.1", "ports": []any{values{"listen": port, "target": 8080}}}
	return web(append(more, values{"name": name, "endpoint": endpoint})...)
}

func TestPlanShowsAReplicaThatTheLoadBalancerLacks(t *testing.T) {
	t.Parallel()
	w := newWorld(t, incustest.WithOverlay())
	r, config := w.app(), onPort("web", 80, values{"network": incustest.OverlayNetwork, "replicas": 2})
	r.mustApply(config)
	r.mustBeSettled(config)

	balancer, _ := w.incus.LoadBalancer(incustest.OverlayNetwork, "10.99.1.1")
	balancer.Ports[0].TargetBackend = balancer.Ports[0].TargetBackend[:1]
	w.must(w.incus.Client(t).PatchNetworkLoadBalancer(t.Context(), incustest.OverlayNetwork, balancer))
	w.mustNot("refresh", r.refresh())
	if r.plan(config).empty(r) {
		t.Error("the plan is empty")
	}
	r.mustApply(config)
	r.mustBeSettled(config)
	if balancer, _ = w.incus.LoadBalancer(incustest.OverlayNetwork, "10.99.1.1"); len(balancer.Ports[0].TargetBackend) != 2 {
		t.Errorf("the load balancer has the ports %+v", balancer.Ports)
	}
}
