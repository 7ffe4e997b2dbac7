package provider_test

import (
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
)

const outsidePoints = "Data outside restore points"

// omits fails if the diagnostics have one of the parts.
func omits(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if strings.Contains(texts(diagnostics), part) {
			t.Errorf("%q is in:\n%s", part, texts(diagnostics))
		}
	}
}

func TestEachUpdateOfAStackNamesTheDataThatNoRollbackRestores(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.compose(`services:
  web: {SERVICE, restart: always, volumes: [own:/own, /srv/music:/music:ro, /run/dbus:/run/dbus]}
  db: {image: "registry.example.net/web:1.0.0", restart: always, volumes: [/srv/appdata:/data]}
  status: {image: "registry.example.net/web:1.0.0", restart: always, environment: {LOG: "${LOG:-info}"}}
volumes: {own: }
`)
	disk := values{"type": "disk", "source": "/srv/uploads", "path": "/uploads"}
	s.config = with(s.config, "overrides", values{"web": values{"devices": values{"uploads": disk}}})
	s.mustApply(s.config)

	back := with(s.tag("1.1.0"), "restore_point", "shop-g1")
	for _, config := range []values{s.tag("1.1.0"), s.tag("1.0.0"), back} {
		s.mustNot("refresh", s.refresh())
		c := s.plan(config)
		warnsOf(t, c.diagnostics, outsidePoints, "/srv/appdata", "/srv/uploads")
		omits(t, c.diagnostics, "/srv/music", "/run/dbus")
		s.mustNot("apply", s.carryOut(c))
	}

	omits(t, s.plan(back).diagnostics, outsidePoints)
	withoutData := s.plan(with(back, "variables", values{"TAG": "1.1.0", "LOG": "debug"}))
	withoutData.expect(t, "rollout_plan.strategy", "replace")
	omits(t, withoutData.diagnostics, outsidePoints)
}

func TestEachUpdateOfAnAppOrAnInstanceNamesTheDataThatNoRollbackRestores(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	folder := values{"devices": values{"photos": values{"type": "disk", "source": "/srv/photos", "path": "/photos"}}}
	consent := values{"rollout": values{"allow_downtime": true}}
	for r, config := range map[*testResource]values{w.app(): keeper(folder, consent), w.machine(): nas(folder, consent)} {
		r.mustApply(config)
		omits(t, r.plan(with(config, "description", "new")).diagnostics, outsidePoints)
		for _, image := range []string{"web/1.1.0", "web/1.0.0"} {
			r.appliesWith(with(config, "image", image), outsidePoints, "/srv/photos")
		}
	}
}

func TestEachUpdateSaysThatAVersionIsNotChecked(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	app, config := s.app(), web(values{"health": nil, "endpoint": nil})
	app.mustApply(config)
	for _, version := range []string{"1.1.0", "1.0.0"} {
		s.appliesWith(s.tag(version), "No health check", "cron", "is not rolled back")
		app.appliesWith(with(config, "image", "web/"+version), "No health check", "is not rolled back")
	}
}

func TestEachRehearsalSaysWhatItsSandboxLacks(t *testing.T) {
	t.Parallel()
	s := rehearsingShop(t, "btrfs")
	s.write("compose.yaml", strings.Replace(shopFile, "[db:/data]", "[db:/data, /srv/dumps:/dumps]", 1))
	s.mustApply(s.config)
	for _, tag := range []string{"1.1.0", "1.0.0"} {
		s.appliesWith(s.tag(tag), "Sandbox differs", "/dumps")
	}
}

func TestEachUpdateSaysThatReplicasLoseTheirCopyOfAFile(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.write("users.db", "anna")
	s.compose("services:\n  web: {SERVICE, restart: always, deploy: {replicas: 2}, volumes: [./users.db:/users.db]}\n")
	s.mustApply(s.config)
	for _, tag := range []string{"1.1.0", "1.0.0"} {
		s.appliesWith(s.tag(tag), outsidePoints, "users.db")
	}
}
