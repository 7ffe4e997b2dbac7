package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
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
		s := newShop(t)
		s.testResource = newWorld(t, incustest.WithSystem(c.system, c.version)).stack() // Incus 6.0
		says(t, s.plan(s.config).diagnostics, "Change refused", "requires Incus 6.3 or later", c.advice)
	}

	monthly := func(s *incustest.Server) {
		incustest.WithSystem("Debian GNU/Linux", "13")(s)
		incustest.WithOldContainers("7.3")(s)
	}
	warns(t, newContainerWorld(t, monthly, "ci", "p@ss").app().plan(containerApp()).diagnostics, "Login may fail", "upgrade Incus to 7.5.1", "zabbly")
}

func TestOnlyTheFirstPlanWarnsOfADirPool(t *testing.T) {
	t.Parallel()
	const title = "Pool without fast snapshots"
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, "dir"))
	first := titled(s.plan(s.config).diagnostics, title)
	if len(first) != 1 || strings.Count(first[0].Detail, "incus storage create fast btrfs") != 1 {
		t.Errorf("want the command once, got %v", first)
	}
	s.mustApply(s.config)
	fast := newShop(t)
	if later := titled(slices.Concat(s.plan(s.tag("1.1.0")).diagnostics, fast.plan(fast.config).diagnostics), title); len(later) > 0 {
		t.Errorf("an update or another driver gets %v", later)
	}
}

func TestPlanWarnsOfTheModuleThatBreaksPortsOnIncusOS(t *testing.T) {
	t.Parallel()
	config := web(values{"config": values{"linux.kernel_modules": "br_netfilter,overlay"}})
	for system, want := range map[string]int{"IncusOS": 1, "Ubuntu": 0} {
		w := newWorld(t, incustest.WithSystem(system, ""))
		if got := titled(w.app().plan(config).diagnostics, "Module breaks published ports"); len(got) != want {
			t.Errorf("%s: got %v", system, got)
		}
	}
}
