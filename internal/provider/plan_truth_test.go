package provider_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// appliesExactly applies, and fails unless the next refresh finds the restore points that the state has.
func (s *shop) appliesExactly(config values) change {
	s.t.Helper()
	c := s.plan(config)
	s.mustNot("plan", c.diagnostics)
	s.mustNot("apply", s.carryOut(c))
	saved := at(s.state, "restore_points")
	s.mustNot("refresh", s.refresh())
	s.expect("restore_points", saved)
	return c
}

func TestARollingUpdateAnnouncesNoDeletionOfARestorePoint(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.compose(`services:
  web: {SERVICE, restart: always, deploy: {replicas: 2, update_config: {order: start-first}}}
  db: {image: "registry.example.net/web:${DB:-1.0.0}", restart: always, volumes: [db:/data]}
volumes: {db: }
`)
	s.mustApply(s.config)
	s.appliesExactly(with(s.config, "variables", values{"DB": "1.1.0"}))
	before := at(s.state, "restore_points")

	c := s.appliesExactly(with(s.config, "variables", values{"DB": "1.1.0", "TAG": "1.1.0"}))
	c.expect(t, "rollout_plan.strategy", "rolling")
	omits(t, c.diagnostics, "this apply deletes")
	c.expect(t, "restore_points", before)
}

func TestAPlanShowsRestorePointsAsRemovedOnlyIfItDeletesOne(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	keeps := func(count int, tag, password string) values {
		config := with(s.config, "rollout", with(s.config["rollout"].(values), "keep_snapshots", count))
		return with(config, "variables", values{"TAG": tag, "PASSWORD": password})
	}
	s.mustApply(keeps(2, "1.0.0", "a"))
	s.appliesExactly(keeps(2, "1.1.0", "a"))

	s.appliesExactly(with(keeps(2, "1.1.0", "a"), "on_failure", "keep")).expect(t, "restore_points", "[shop-g0]")
	s.appliesExactly(keeps(2, "1.1.0", "b")).expect(t, "restore_points", "[?; shop-g0]")
	s.appliesExactly(keeps(2, "1.0.0", "b")).expect(t, "restore_points", "[?; shop-g1; shop-g0]")

	for _, config := range []values{keeps(2, "1.0.0", "c"), keeps(0, "1.0.0", "c")} {
		c := s.appliesExactly(config)
		mentions(t, c.diagnostics, "this apply deletes")
		c.expect(t, "restore_points", "?")
	}
}

// blamesNobody kills an apply after a write, and fails if the next plan speaks of manual changes.
func (r *testResource) blamesNobody(write int, before, after values) (over bool) {
	r.t.Helper()
	if !r.killedAt(write, after) {
		return true
	}

	r.mustNot("refresh", r.refresh())
	for _, config := range []values{before, after} {
		c := r.planOnce(config)
		r.mustNot("plan", c.diagnostics)
		omits(r.t, c.diagnostics, "Manual changes")
		if strings.Contains(c.planned.String(), "by hand") {
			r.t.Errorf("the plan has %s", fields(c.planned)["rollout_plan"])
		}
	}
	return false
}

func TestAPlanAfterAKilledMoveBlamesNoManualChange(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, longStory, writtenShop, func(s *shop, write int) bool {
		return s.blamesNobody(write, s.config, s.on("m3"))
	})
}

func TestAPlanAfterAKilledUpdateBlamesNoManualChange(t *testing.T) {
	t.Parallel()
	t.Run("stack", func(t *testing.T) {
		afterEachWrite(t, 37, runningShop, func(s *shop, write int) bool { return s.blamesNobody(write, s.config, s.tag("1.1.0")) })
	})

	t.Run("App", func(t *testing.T) {
		config := keeper(values{"rollout": values{"allow_downtime": true}, "ports": []any{"8000:80"}})
		running := func(t *testing.T) *testResource {
			r := newWorld(t, incustest.WithDynamicNAT()).app()
			r.mustApply(config)
			return r
		}
		afterEachWrite(t, 7, running, func(r *testResource, write int) bool {
			return r.blamesNobody(write, config, with(config, "image", "web/1.1.0"))
		})
	})
}

func TestAPlanNamesTheFilesWhosePermissionsHaveChanged(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	for _, name := range []string{"app.ini", "config/key", "config/hook", "users.db"} {
		s.write(name, "text")
	}
	s.compose("services:\n  web: {SERVICE, restart: always, volumes: [./app.ini:/app.ini:ro, ./config:/config, ./users.db:/users.db]}\n")
	s.mustApply(s.config)

	for name, mode := range map[string]os.FileMode{"app.ini": 0o600, "config/key": 0o600, "config/hook": 0o755, "users.db": 0o755} {
		s.must(os.Chmod(filepath.Join(s.folder, name), mode))
		warnsOf(t, s.plan(s.config).diagnostics, "Permissions have changed", "/"+name, "saved plan")
		s.must(os.Chmod(filepath.Join(s.folder, name), 0o644))
	}

	s.write("config/hook", "other text")
	omits(t, s.plan(s.config).diagnostics, "Permissions have changed")
}
