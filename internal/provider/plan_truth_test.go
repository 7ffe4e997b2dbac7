package provider_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestARollingUpdateAnnouncesNoDeletionOfARestorePoint(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Compose(`services:
  web: {SERVICE, restart: always, deploy: {replicas: 2, update_config: {order: start-first}}}
  db: {image: "registry.example.net/web:${DB:-1.0.0}", restart: always, volumes: [db:/data]}
volumes: {db: }
`)
	s.MustApply(s.Config)
	s.AppliesExactly(With(s.Config, "variables", Values{"DB": "1.1.0"}))
	before := At(s.State, "restore_points")

	c := s.AppliesExactly(With(s.Config, "variables", Values{"DB": "1.1.0", "TAG": "1.1.0"}))
	c.Expect(t, "rollout_plan.strategy", "rolling")
	Omits(t, c.Diagnostics, "a successful update deletes")
	c.Expect(t, "restore_points", before)
}

func TestAPlanShowsRestorePointsAsRemovedOnlyIfItDeletesOne(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	keeps := func(count int, tag, password string) Values {
		config := With(s.Config, "rollout", With(s.Config["rollout"].(Values), "keep_snapshots", count))
		return With(config, "variables", Values{"TAG": tag, "PASSWORD": password})
	}
	s.MustApply(keeps(2, "1.0.0", "a"))
	s.AppliesExactly(keeps(2, "1.1.0", "a"))

	s.AppliesExactly(With(keeps(2, "1.1.0", "a"), "on_failure", "keep")).Expect(t, "restore_points", "[shop-g0]")
	s.AppliesExactly(keeps(2, "1.1.0", "b")).Expect(t, "restore_points", "[?; shop-g0]")
	s.AppliesExactly(keeps(2, "1.0.0", "b")).Expect(t, "restore_points", "[?; shop-g1; shop-g0]")

	for _, config := range []Values{keeps(2, "1.0.0", "c"), keeps(0, "1.0.0", "c")} {
		c := s.AppliesExactly(config)
		Mentions(t, c.Diagnostics, "a successful update deletes")
		c.Expect(t, "restore_points", "?")
	}
}

func TestAPlanAfterAKilledMoveBlamesNoManualChange(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, LongStory, WrittenShop, func(s *Shop, write int) bool {
		return s.BlamesNobody(write, s.Config, s.On("m3"))
	})
}

func TestAPlanAfterAKilledUpdateBlamesNoManualChange(t *testing.T) {
	t.Parallel()
	t.Run("stack", func(t *testing.T) {
		AfterEachWrite(t, 37, RunningShop, func(s *Shop, write int) bool { return s.BlamesNobody(write, s.Config, s.Tag("1.1.0")) })
	})

	t.Run("App", func(t *testing.T) {
		config := Keeper(Values{"rollout": Values{"allow_downtime": true}, "ports": []any{"8000:80"}})
		running := func(t *testing.T) *TestResource {
			r := NewWorld(t, incustest.WithDynamicNAT()).App()
			r.MustApply(config)
			return r
		}
		AfterEachWrite(t, 7, running, func(r *TestResource, write int) bool {
			return r.BlamesNobody(write, config, With(config, "image", "web/1.1.0"))
		})
	})
}

func TestAPlanNamesTheFilesWhosePermissionsHaveChanged(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	for _, name := range []string{"app.ini", "config/key", "config/hook", "users.db"} {
		s.Write(name, "text")
	}
	s.Compose("services:\n  web: {SERVICE, restart: always, volumes: [./app.ini:/app.ini:ro, ./config:/config, ./users.db:/users.db]}\n")
	s.MustApply(s.Config)

	for name, mode := range map[string]os.FileMode{"app.ini": 0o600, "config/key": 0o600, "config/hook": 0o755, "users.db": 0o755} {
		s.Must(os.Chmod(filepath.Join(s.Folder, name), mode))
		WarnsOf(t, s.Plan(s.Config).Diagnostics, "Permissions have changed", "/"+name, "saved plan")
		s.Must(os.Chmod(filepath.Join(s.Folder, name), 0o644))
	}

	s.Write("config/hook", "other text")
	Omits(t, s.Plan(s.Config).Diagnostics, "Permissions have changed")
}
