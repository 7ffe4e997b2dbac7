package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const outsidePoints = "Data outside restore points"

func TestEachUpdateOfAStackNamesTheDataThatNoRollbackRestores(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(`services:
  web: {SERVICE, restart: always, volumes: [own:/own, /srv/music:/music:ro, /run/dbus:/run/dbus]}
  db: {image: "registry.example.net/web:1.0.0", restart: always, volumes: [/srv/appdata:/data]}
  status: {image: "registry.example.net/web:1.0.0", restart: always, environment: {LOG: "${LOG:-info}"}}
volumes: {own: }
`)
	disk := Values{"type": "disk", "source": "/srv/uploads", "path": "/uploads"}
	s.Config = With(s.Config, "overrides", Values{"web": Values{"devices": Values{"uploads": disk}}})
	s.MustApply(s.Config)

	back := With(s.Tag("1.1.0"), "restore_point", "shop-g1")
	for _, config := range []Values{s.Tag("1.1.0"), s.Tag("1.0.0"), back} {
		s.MustNot("refresh", s.Refresh())
		c := s.Plan(config)
		WarnsOf(t, c.Diagnostics, outsidePoints, "/srv/appdata", "/srv/uploads")
		Omits(t, c.Diagnostics, "/srv/music", "/run/dbus")
		s.MustNot("apply", s.CarryOut(c))
	}

	Omits(t, s.Plan(back).Diagnostics, outsidePoints)
	withoutData := s.Plan(With(back, "variables", Values{"TAG": "1.1.0", "LOG": "debug"}))
	withoutData.Expect(t, "rollout_plan.strategy", "replace")
	Omits(t, withoutData.Diagnostics, outsidePoints)
}

func TestEachUpdateOfAnAppOrAnInstanceNamesTheDataThatNoRollbackRestores(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	folder := Values{"devices": Values{"photos": Values{"type": "disk", "source": "/srv/photos", "path": "/photos"}}}
	consent := Values{"rollout": Values{"allow_downtime": true}}
	for r, config := range map[*TestResource]Values{w.App(): Keeper(folder, consent), w.Machine(): Nas(folder, consent)} {
		r.MustApply(config)
		Omits(t, r.Plan(With(config, "description", "new")).Diagnostics, outsidePoints)
		for _, image := range []string{"web/1.1.0", "web/1.0.0"} {
			r.AppliesWith(With(config, "image", image), outsidePoints, "/srv/photos")
		}
	}
}

func TestEachUpdateSaysThatAVersionIsNotChecked(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	app, config := s.App(), Web(Values{"health": nil, "endpoint": nil})
	app.MustApply(config)
	for _, version := range []string{"1.1.0", "1.0.0"} {
		s.AppliesWith(s.Tag(version), "No health check", "cron", "is not rolled back")
		app.AppliesWith(With(config, "image", "web/"+version), "No health check", "is not rolled back")
	}
}

func TestEachRehearsalSaysWhatItsSandboxLacks(t *testing.T) {
	t.Parallel()
	s := RehearsingShop(t, "btrfs")
	s.Write("compose.yaml", strings.Replace(ShopFile, "[db:/data]", "[db:/data, /srv/dumps:/dumps]", 1))
	s.MustApply(s.Config)
	for _, tag := range []string{"1.1.0", "1.0.0"} {
		s.AppliesWith(s.Tag(tag), "Sandbox differs", "/dumps")
	}
}

func TestEachUpdateSaysThatReplicasLoseTheirCopyOfAFile(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Write("users.db", "anna")
	s.Compose("services:\n  web: {SERVICE, restart: always, deploy: {replicas: 2}, volumes: [./users.db:/users.db]}\n")
	s.MustApply(s.Config)
	for _, tag := range []string{"1.1.0", "1.0.0"} {
		s.AppliesWith(s.Tag(tag), outsidePoints, "users.db")
	}
}
