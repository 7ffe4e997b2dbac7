package provider_test

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// withDHCP is an Incus that can't publish the ports of a static address.
var withDHCP = incustest.WithOldContainers("7.0.1", "network_allocations_network")

func patientShop(t *testing.T, more string, options ...incustest.Option) *Shop {
	s := NewShop(t, options...)
	s.Configure(Values{"trust_images": true})
	s.Compose(`services: {web: {image: "registry.example.net/web:1.0.0", restart: always, ` + more + `}}`)
	s.Config = With(s.Config, "rollout", Values{"min_healthy_time": "2s", "healthy_deadline": "10m"})
	return s
}

func TestServiceWithoutAnAddressFailsTheApplyWithTheCommandsForTheFirewall(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "healthcheck: {test: [CMD, healthy]}", withDHCP)
	s.Firewall(time.Hour).Closed.Store(true)
	began := s.Clock.Now()
	Says(t, s.Apply(s.Config), "Health check timed out",
		"no answer from the bridge hl-", "\n  ufw allow in on hl-+\n", "--add-interface=hl-+\n", `iifname "hl-*"`)
	if took := s.Clock.Now().Sub(began); took > time.Minute {
		t.Errorf("it took %s", took)
	}
}

func TestShortDeadlineNamesTheFirewallToo(t *testing.T) {
	t.Parallel()
	s := NewShop(t, withDHCP)
	s.Configure(Values{"trust_images": true})
	s.Firewall(time.Hour).Closed.Store(true)
	Says(t, s.Apply(s.Config), "Health check timed out", "ufw allow in on hl-+")
}

func TestSilentNameServerFailsTheApplyWithTheCommandsForTheFirewall(t *testing.T) {
	t.Parallel()
	for _, check := range []string{"", "healthcheck: {test: [CMD, healthy]}"} {
		s := patientShop(t, check)
		instances := instance.Client{Incus: s.Incus.Client(t), Clock: s.Clock}
		s.Incus.OnStart = func(i incus.Instance) error {
			return instances.PushFile(t.Context(), i.Name, renderer.File{Path: launcher.NoNameServerFile, Content: "172.16.0.1"})
		}
		s.Incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) { // the program hasn't started
			return incus.ExecResult{ExitCode: 1}, nil
		}
		began := s.Clock.Now()
		Says(t, s.Apply(s.Config), "Health check timed out", "its name server is silent", "no answer from the bridge hl-", "\n  ufw allow in on hl-+\n")
		if took := s.Clock.Now().Sub(began); took > time.Minute {
			t.Errorf("it took %s", took)
		}
	}
}

func TestProgramThatRemovesItsStaticAddressIsNotBlamedOnTheFirewall(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "")
	s.Firewall(time.Hour).Closed.Store(true) // it hides the address
	diagnostics := s.Apply(s.Config)
	Says(t, diagnostics, "Health check timed out", "its program has removed 172.16.")
	if slices.ContainsFunc(diagnostics, func(d *tfprotov6.Diagnostic) bool { return strings.Contains(d.Detail, "ufw") }) {
		t.Errorf("the error names the firewall: %v", diagnostics)
	}
}

func TestAddressIsStaticWhereIncusCanDoThat(t *testing.T) {
	t.Parallel()
	const fixed = "networks: {default: {ipv4_address: 172.30.5.9}}"
	for name, c := range map[string]struct {
		keys    string
		options []incustest.Option
		want    string
	}{
		"allocated":      {"", nil, "172.30.5.129/24 via 172.30.5.1, DNS 172.30.5.1 in incus"},
		"configured":     {fixed, nil, "172.30.5.9/24 via 172.30.5.1, DNS 172.30.5.1 in incus"},
		"own resolver":   {"dns: [192.0.2.53], dns_search: [home.example]", nil, "172.30.5.129/24 via 172.30.5.1, DNS 192.0.2.53 in "},
		"an older Incus": {"", []incustest.Option{withDHCP}, "172.30.5.129 via , DNS  in "},
	} {
		s := patientShop(t, "", c.options...)
		for _, release := range []string{"1.0.0", "1.1.0"} {
			s.Compose(`{networks: {default: {ipam: {config: [{subnet: 172.30.5.0/24}]}}},
services: {web: {image: "registry.example.net/web:` + release + `", restart: always, ` + c.keys + `}}}`)
			s.MustApply(s.Config)
			s.MustBeSettled(s.Config)
			i, _ := s.Incus.Instance("shop-web")
			nic := i.Devices["eth0"]
			got := fmt.Sprintf("%s via %s, DNS %s in %s", nic["ipv4.address"], nic["ipv4.gateway"], i.Config["oci.dns.nameservers"], i.Config["oci.dns.domain"])
			if got != c.want || (nic["parent"] != "") != strings.Contains(c.want, "/24") {
				t.Errorf("%s, %s: got %s with %v, want %s", name, release, got, nic, c.want)
			}
		}
	}
}

func TestStaticAddressThatWasChangedByHandIsRepaired(t *testing.T) {
	t.Parallel()
	for _, change := range []map[string]string{{"parent": incustest.DefaultNetwork}, {"ipv4.address": "172.30.5.10/24"}} {
		s := NewShop(t)
		s.Compose(`{networks: {default: {ipam: {config: [{subnet: 172.30.5.0/24}]}}},
services: {web: {image: "registry.example.net/web:1.0.0", restart: always, networks: {default: {ipv4_address: 172.30.5.9}}}}}`)
		s.MustApply(s.Config)
		before, _ := s.Incus.Instance("shop-web")
		want := maps.Clone(before.Devices["eth0"])

		s.Must(s.Incus.Edit("shop-web", func(i *incus.Instance) { maps.Copy(i.Devices["eth0"], change) }))
		s.MustNot("refresh", s.Refresh())
		s.Expect("services.web.status", "drifted")
		s.MustApply(s.Config)
		if after, _ := s.Incus.Instance("shop-web"); !maps.Equal(after.Devices["eth0"], want) {
			t.Errorf("after %v, eth0 is %v, want %v", change, after.Devices["eth0"], want)
		}
	}
}

func TestLateAddressIsNoFailure(t *testing.T) {
	t.Parallel()
	s := patientShop(t, "", withDHCP)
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
