package provider_test

import (
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func patientShop(t *testing.T, more string) *Shop {
	s := NewShop(t)
	s.Compose(`services: {web: {image: "registry.example.net/web:1.0.0", restart: always, ` + more + `}}`)
	s.Config = With(s.Config, "rollout", Values{"min_healthy_time": "2s", "healthy_deadline": "10m"})
	return s
}

func TestServiceWithoutAnAddressFailsTheApplyWithTheCommandsForTheFirewall(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "healthcheck: {test: [CMD, healthy]}")
	s.Firewall(time.Hour).Closed.Store(true)
	began := s.Clock.Now()
	Says(t, s.Apply(s.Config), "Health check timed out",
		"no address from the bridge hl-", "\n  ufw allow in on hl-+\n", "--add-interface=hl-+\n", `iifname "hl-*"`)
	if took := s.Clock.Now().Sub(began); took > time.Minute {
		t.Errorf("it took %s", took)
	}
}

func TestShortDeadlineNamesTheFirewallToo(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Firewall(time.Hour).Closed.Store(true)
	Says(t, s.Apply(s.Config), "Health check timed out", "ufw allow in on hl-+")
}

func TestLateAddressIsNoFailure(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "")
	s.Firewall(20 * time.Second).Closed.Store(true)
	s.MustApply(s.Config)
	s.MustBeSettled(s.Config)
}

func TestNetworkWithoutDHCPAndNoNetworkAreNoFailure(t *testing.T) {
	t.Parallel()
	for _, network := range []Values{{"network": "lan"}, {"devices": Values{"eth0": Values{"type": "none"}}}} {
		r := NewStackWorld(t, incustest.WithNetwork("lan", "bridge", "")).App()
		config := Web(network, Values{"image": "registry.example.net/web:1.0.0", "endpoint": nil, "version": nil})
		r.MustApply(config)
		r.MustBeSettled(config)
	}
}

func TestServiceThatHasLostItsAddressIsRestarted(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "")
	f := s.Firewall(time.Hour)
	s.MustApply(s.Config)
	f.Closed.Store(true)
	f.Until.Store("shop-web", s.Clock.Now().Add(time.Hour)) // as after a reboot
	s.MustNot("refresh", s.Refresh())
	s.Expect("services.web.status", "no-address")
	if diagnostics := s.Apply(s.Config); !HasError(diagnostics) {
		t.Errorf("the apply has succeeded behind the firewall: %v", diagnostics)
	}

	f.Closed.Store(false)
	s.MustNot("refresh", s.Refresh())
	s.Plan(s.Config).Expect(t, "rollout_plan.strategy", "in-place")
	s.MustApply(s.Config)
	s.Expect("services.web.address", s.Incus.Address("shop-web"))
	s.MustBeSettled(s.Config)
	s.Expect("services.web.status", "running")
}
