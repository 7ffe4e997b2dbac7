package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func onPort(name string, port int, more ...Values) Values {
	endpoint := Values{"listen_address": "10.99.1.1", "ports": []any{Values{"listen": port, "target": 8080}}}
	return Web(append(more, Values{"name": name, "endpoint": endpoint})...)
}

func TestTwoAppsOfAConfigurationCannotPlanTheSamePort(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.NextCommand()
	w.OneCommand = true
	w.MustNot("plan", w.App().Plan(onPort("web", 80)).Diagnostics)
	w.MustNot("plan", w.App().Plan(onPort("api", 81)).Diagnostics)
	Says(t, w.App().Plan(onPort("shop", 80)).Diagnostics, "Change refused", `tcp://10.99.1.1:80 is also an endpoint of App "web"`)
}

func TestPlanShowsAReplicaThatTheLoadBalancerLacks(t *testing.T) {
	t.Parallel()
	w := NewWorld(t, incustest.WithOverlay())
	r, config := w.App(), onPort("web", 80, Values{"network": incustest.OverlayNetwork, "replicas": 2})
	got := r.Plan(config).Diagnostics
	if len(got) != 1 || got[0].Summary != `Endpoint needs a route (App "web")` || !strings.Contains(got[0].Detail, "10.99.0.250") {
		t.Errorf("the plan of an address outside the uplink's subnet says %v", got)
	}
	r.MustApply(config)
	r.MustBeSettled(config)

	balancer, _ := w.Incus.LoadBalancer(incustest.OverlayNetwork, "10.99.1.1")
	balancer.Ports[0].TargetBackend = balancer.Ports[0].TargetBackend[:1]
	w.Must(w.Incus.Client(t).PatchNetworkLoadBalancer(t.Context(), incustest.OverlayNetwork, balancer))
	w.MustNot("refresh", r.Refresh())
	if r.Plan(config).Empty(r) {
		t.Error("the plan is empty")
	}
	r.MustApply(config)
	r.MustBeSettled(config)
	if balancer, _ = w.Incus.LoadBalancer(incustest.OverlayNetwork, "10.99.1.1"); len(balancer.Ports[0].TargetBackend) != 2 {
		t.Errorf("the load balancer has the ports %+v", balancer.Ports)
	}
}
