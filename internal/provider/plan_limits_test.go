package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const outsidePoints = "Data outside restore points"

func TestReturnNamesTheDataThatItDoesNotRestore(t *testing.T) {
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

	s.AppliesWithout(s.Tag("1.1.0"), outsidePoints)
	s.MustNot("refresh", s.Refresh())
	c := s.Plan(With(s.Tag("1.0.0"), "restore_point", "shop-g0"))
	WarnsOf(t, c.Diagnostics, outsidePoints, "/srv/appdata", "/srv/uploads")
	Omits(t, c.Diagnostics, "/srv/music", "/run/dbus")
}

func TestUpdateSaysThatAVersionIsNotChecked(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	app, config := s.App(), Web(Values{"health": nil, "endpoint": nil})
	app.MustApply(config)
	s.AppliesWith(s.Tag("1.1.0"), "No health check", "cron", "is not rolled back")
	s.AppliesWithout(s.Tag("1.0.0"), "No health check")
	for _, version := range []string{"1.1.0", "1.0.0"} {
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
