package updates_test

import (
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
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

func TestJobCannotRunInARehearsal(t *testing.T) {
	t.Parallel()
	s := RehearsingShop(t, "btrfs")
	s.Write("compose.yaml", ShopFile+`jobs:
  dump: {image: "registry.example.net/web:${TAG:-1.0.0}", entrypoint: /dump.sh, triggers: {schedule: ["* * * * *"]}}`)
	s.MustApply(s.Config)

	onStart, pauses := s.Incus.OnStart, make(chan string, 10)
	s.Incus.OnStart = func(i incus.Instance) error {
		if launcher.JobOf(i.Config) != nil {
			pauses <- i.Config[launcher.PauseKey]
		}
		return onStart(i)
	}
	s.MustApply(s.Tag("1.1.0"))
	if len(pauses) != 1 || !launcher.ParsePause(<-pauses).IsForUpdate() {
		t.Error("want one start of the job, which is the paused one of the real update")
	}
}
