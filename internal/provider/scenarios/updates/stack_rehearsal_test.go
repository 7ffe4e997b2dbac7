package updates_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestBuildThatFailsItsRehearsalStopsNothingAndIsSkipped(t *testing.T) {
	t.Parallel()
	s := RehearsingShop(t, "btrfs")
	push := func(version string) {
		s.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
		s.Configure(Values{})
	}
	push("1.0.0")
	config := With(s.Tag("latest"), "follow_tags", true)
	s.MustApply(config)
	before, _ := s.Incus.Instance("shop-web")
	push("1.2.0-bad")
	s.MustNot("refresh", s.Refresh())
	Says(t, s.Apply(config), "Rehearsal failed", "never stopped", "is not tried again")
	if after, _ := s.Incus.Instance("shop-web"); !after.LastUsedAt.Equal(before.LastUsedAt) {
		t.Error("the old version was restarted")
	}
	s.MustBeSettled(config)
	push("1.3.0")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(config)
	s.Holds("1.0.0 1.3.0")
	s.HasNoSandbox()
}

func TestPlanRefusesARehearsalThatCannotWork(t *testing.T) {
	t.Parallel()
	s := RehearsingShop(t, "dir")
	s.MustApply(With(s.Config, "rollout", Values{}))
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "has the driver dir")

	s = RehearsingShop(t, "btrfs")
	s.MustApply(s.Config)
	shared := Values{"web": Values{"config": Values{"raw.lxc": "lxc.namespace.share.net = 1"}}}
	Says(t, s.Plan(With(s.Config, "overrides", shared)).Diagnostics, "Change refused", "may reach outside")
}
