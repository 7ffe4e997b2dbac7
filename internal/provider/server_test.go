package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func titled(diagnostics []*tfprotov6.Diagnostic, summary string) []*tfprotov6.Diagnostic {
	return slices.DeleteFunc(slices.Clone(diagnostics), func(d *tfprotov6.Diagnostic) bool { return !strings.HasPrefix(d.Summary, summary) })
}

func TestPlanSaysWhereToGetANewerIncus(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ system, version, advice string }{
		{"Debian GNU/Linux", "13", "\n  apt update && apt install -t trixie-backports incus\n"},
		{"Ubuntu", "24.04", "https://github.com/zabbly/incus"},
		{"", "", "https://linuxcontainers.org/incus/docs/main/installing/"},
	} {
		s := NewShop(t)
		s.TestResource = NewWorld(t, incustest.WithSystem(c.system, c.version)).Stack() // Incus 6.0
		Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "requires Incus 6.3 or later", c.advice)
	}

	monthly := func(s *incustest.Server) {
		incustest.WithSystem("Debian GNU/Linux", "13")(s)
		incustest.WithOldContainers("7.3")(s)
	}
	Warns(t, newContainerWorld(t, monthly, "ci", "p@ss").App().Plan(containerApp()).Diagnostics, "Login may fail", "upgrade Incus to 7.5.1", "zabbly")
}

func TestOnlyTheFirstPlanWarnsOfADirPool(t *testing.T) {
	t.Parallel()
	const title = "Pool without fast snapshots"
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	first := titled(s.Plan(s.Config).Diagnostics, title)
	if len(first) != 1 || strings.Count(first[0].Detail, "incus storage create fast btrfs") != 1 {
		t.Errorf("want the command once, got %v", first)
	}
	s.MustApply(s.Config)
	fast := NewShop(t)
	if later := titled(slices.Concat(s.Plan(s.Tag("1.1.0")).Diagnostics, fast.Plan(fast.Config).Diagnostics), title); len(later) > 0 {
		t.Errorf("an update or another driver gets %v", later)
	}
}

func TestPlanWarnsOfTheModuleThatBreaksPortsOnIncusOS(t *testing.T) {
	t.Parallel()
	config := Web(Values{"config": Values{"linux.kernel_modules": "br_netfilter,overlay"}})
	for system, want := range map[string]int{"IncusOS": 1, "Ubuntu": 0} {
		w := NewWorld(t, incustest.WithSystem(system, ""))
		if got := titled(w.App().Plan(config).Diagnostics, "Module breaks published ports"); len(got) != want {
			t.Errorf("%s: got %v", system, got)
		}
	}
}
