package provider_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func TestRecoveryGivesBackTheVolumesThatNothingMounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newKeeping(t)
		o := s.runningOffsite(backuptest.NewRepository())
		s.keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		s.mustApply(backedUp(s.config))
		s.appends("shop-web", "/early/rows", "early")
		s.appends("shop-web", "/late/rows", "late")
		s.keeps("web 2-dropped volumes: ['named:/data', 'former:/late']")
		s.mustApply(backedUp(s.config))
		s.must(o.night())

		next := newKeeping(t)
		next.runningOffsite(o.repository)
		next.keeps("web 2-dropped volumes: ['named:/data']")
		config := backedUp(next.config, "restore", "latest")
		warns(t, next.plan(config).diagnostics, "Volume will not be mounted", "volume shop-former was in use")
		next.mustApply(config)
		next.mustBeSettled(config)

		next.keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		next.mustApply(config)
		next.sees("shop-web", "/early/rows", "early")
		next.sees("shop-web", "/late/rows", "late")

		small := newKeeping(t)
		small.runningOffsite(o.repository)
		small.keeps("web 2-dropped volumes: ['named:/data']")
		small.mustApply(backedUp(small.config, "restore", "latest", "exclude", []any{"other"}))
		if _, restored := small.incus.VolumeContent(incustest.DefaultPool, "shop-other"); restored {
			t.Error("an excluded volume is restored")
		}
	})
}

func TestKilledRecoveryContinuesWithTheVolumesOfARemovedService(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const service = "  %s: {image: 'registry.example.net/keeper:1', restart: always, deploy: {replicas: 2}}\n"
		s := newKeeping(t)
		o := s.runningOffsite(backuptest.NewRepository())
		s.write("compose.yaml", fmt.Sprintf("services:\n"+service+service, "gone", "web"))
		s.mustApply(backedUp(s.config))
		s.appends("shop-gone-0", "/data/rows", "row")
		s.must(o.night())

		next := newKeeping(t)
		next.runningOffsite(o.repository)
		next.configure(values{"lock_timeout": "2m"})
		next.keeps(twoReplicas)
		config := backedUp(next.config, "restore", "latest")
		names := func(r incustest.Request) bool {
			return strings.Contains(string(r.Body), `"name":"shop-gone-0-gone-data"`)
		}
		next.incus.Kill(1, names, true)
		next.apply(config)
		if !next.incus.Killed() {
			t.Fatal("the apply has ended by itself")
		}

		next.incus.Revive()
		next.testResource = next.stack()
		next.mustApply(config)
		if got := next.incus.VolumeFiles(incustest.DefaultPool, "shop-gone-0-gone-data")["/rows"]; got != "row" {
			t.Errorf("the volume of the removed service has %q", got)
		}
	})
}

func TestRecoveryOfAFolderAllowsAVolumeThatIsNewerThanTheBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newKeeping(t)
		o := s.runningOffsite(backuptest.NewRepository())
		s.keeps("web 2-dropped volumes: ['" + photoFolder + ":/photos']")
		s.mustApply(backedUp(s.config, "folders", []any{photoFolder}))
		o.agents.Append(photoFolder+"/a", "1")
		s.must(o.night())

		next := newKeeping(t)
		recovered := next.runningOffsite(o.repository)
		next.keeps("web 2-dropped volumes: ['" + photoFolder + ":/photos', 'named:/data']")
		next.mustApply(backedUp(next.config, "folders", []any{photoFolder}, "restore", "latest"))
		recovered.hasInFolder(map[string]string{"/a": "1"})
	})
}
