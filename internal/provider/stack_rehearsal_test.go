package provider_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// rehearsingShop is a shop whose service web writes to the volumes that it really has.
func rehearsingShop(t *testing.T, driver string) *shop {
	t.Helper()
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, driver))
	s.config = with(s.config, "rollout", with(s.config["rollout"].(values), "rehearse", true))
	s.incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyService] != "web" || i.Config[app.KeyPhase] != string(app.Candidate) {
			return nil
		}
		for _, device := range i.Devices {
			if media, is := strings.CutSuffix(device["source"], "-media"); is {
				for _, volume := range []string{media + "-db", media + "-media"} {
					old, _ := s.incus.VolumeContent("default", volume)
					s.must(s.incus.SetVolumeContent("default", volume, old+" "+i.Config[app.KeyVersion]))
				}
			}
		}
		return nil
	}
	return s
}

func (s *shop) hasNoSandbox() {
	s.t.Helper()
	client, names := s.incus.Client(s.t), s.incus.Names()
	for _, v := range s.incus.Volumes() {
		names = append(names, v.Name)
	}
	acls, err := client.GetNetworkACLNames(s.t.Context())
	s.must(err)
	for _, name := range acls {
		acl, _ := s.incus.ACL(name)
		names = append(names, acl.Config[app.KeyStack])
	}
	snapshots, err := client.GetAllStoragePoolVolumeSnapshots(s.t.Context(), incustest.DefaultPool)
	s.must(err)
	for _, one := range snapshots {
		names = append(names, one.Name)
	}
	if slices.ContainsFunc(names, func(name string) bool { return strings.Contains(name, temporary.SandboxName("shop")) }) {
		s.t.Fatalf("a sandbox is left: %s", names)
	}
}

func TestBuildThatFailsItsRehearsalStopsNothingAndIsSkipped(t *testing.T) {
	t.Parallel()
	s := rehearsingShop(t, "btrfs")
	push := func(version string) {
		s.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
		s.configure(values{})
	}
	push("1.0.0")
	config := with(s.tag("latest"), "follow_tags", true)
	s.mustApply(config)
	before, _ := s.incus.Instance("shop-web")
	push("1.2.0-bad")
	s.mustNot("refresh", s.refresh())
	says(t, s.apply(config), "Rehearsal failed", "never stopped", "is not tried again")
	if after, _ := s.incus.Instance("shop-web"); !after.LastUsedAt.Equal(before.LastUsedAt) {
		t.Error("the old version was restarted")
	}
	s.mustBeSettled(config)
	push("1.3.0")
	s.mustNot("refresh", s.refresh())
	mentions(t, s.apply(config), "Rehearsal passed", "shop-web after")
	s.holds("1.0.0 1.3.0")
	s.hasNoSandbox()
}

func TestPlanRefusesARehearsalThatCannotWork(t *testing.T) {
	t.Parallel()
	s := rehearsingShop(t, "dir")
	s.mustApply(with(s.config, "rollout", values{}))
	says(t, s.plan(s.config).diagnostics, "Change refused", "has the driver dir")

	s = rehearsingShop(t, "btrfs")
	s.mustApply(s.config)
	shared := values{"web": values{"config": values{"raw.lxc": "lxc.namespace.share.net = 1"}}}
	says(t, s.plan(with(s.config, "overrides", shared)).diagnostics, "Change refused", "may reach outside")
}
