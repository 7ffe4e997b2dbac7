package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestAMisspeltKeyIsRefused(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	for _, one := range []struct {
		*TestResource
		config            Values // as Terraform sends it
		argument, message string
	}{
		{s.TestResource, s.Config, "rollout = { rehearsal = true }", `rollout has no key "rehearsal"`},
		{s.TestResource, With(s.Config, "backup", Values{"to": "default/b"}), `backup = { to = "default/b", drill = "30d" }`, "drill_every"},
		{s.TestResource, With(s.Config, "overrides", Values{"web": Values{}}), "overrides = { web = { stopped = true } }", `overrides["web"] has no key`},
		{s.TestResource, With(s.Config, "volumes", Values{"db": Values{}}), `volumes = { db = { import = "/a" } }`, "import_from"},
		{s.App(), Web(), `endpoint = { ports = [{ listen = 80, targte = 8080 }] }`, `Did you mean "target"?`},
		{s.Machine(), Nas(Probed), `health = { exec = { command = ["healthy"], usr = "a" } }`, `health.exec has no key "usr"`},
	} {
		one.Declares(one.config, one.argument)
		WarnsOf(t, one.Validate(one.config), "Unknown key", "main.tf:3", one.message)
		Says(t, one.Apply(one.config), "Unknown key", "main.tf:3", one.message)
	}
}

const misspeltRollout = `rollout = { min_healthy_time = "2s", rehearsal = true }`

func TestAMisspeltKeyIsRefusedAlthoughItChangesNothing(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	s.Declares(s.Config, `rollout = { min_healthy_time = "2s" }`)
	s.MustApply(s.Tag("1.1.0"))
	s.Declares(s.Config, misspeltRollout)
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Unknown key", `Did you mean "rehearse"?`)
}

func TestAResourceThatWasDeployedWithAMisspeltKeyWorksUntilItsNextEdit(t *testing.T) {
	t.Parallel()
	s := RunningShop(t) // by a provider that doesn't read the configuration's files
	s.Declares(s.Config, misspeltRollout)
	s.MustNot("refresh", s.Refresh())
	s.MustBeSettled(s.Config)
	Says(t, s.Plan(s.Tag("1.1.0")).Diagnostics, "Unknown key", `Did you mean "rehearse"?`)
	for _, rescue := range []Values{With(s.Config, "restore_point", "shop-g0"), BackedUp(s.Config, "restore", "latest")} {
		if said := s.Plan(rescue).Diagnostics; strings.Contains(Texts(said), "ERROR: Unknown key") {
			t.Errorf("a rescue is refused:\n%s", Texts(said))
		}
	}
	s.MustNot("destroy", s.Destroy())
}

func TestAMisspeltKeyDoesNotBlockARecovery(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Declares(s.Config, misspeltRollout)
	Says(t, s.Plan(BackedUp(s.Config)).Diagnostics, "Unknown key")
	Says(t, s.Plan(BackedUp(s.Config, "restore", "none")).Diagnostics, "Unknown key")
	s.MustNot("plan", s.Plan(BackedUp(s.Config, "restore", "latest")).Diagnostics)
}
