package backups_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestRecoveryGivesBackTheVolumesThatNothingMounts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewKeeping(t)
		o := s.RunningOffsite(backuptest.NewRepository())
		s.Keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		s.MustApply(BackedUp(s.Config))
		s.Appends("shop-web", "/early/rows", "early")
		s.Appends("shop-web", "/late/rows", "late")
		s.Keeps("web 2-dropped volumes: ['named:/data', 'former:/late']")
		s.MustApply(BackedUp(s.Config))
		s.Must(o.Night())

		next := NewKeeping(t)
		next.RunningOffsite(o.Repository)
		next.Keeps("web 2-dropped volumes: ['named:/data']")
		config := BackedUp(next.Config, "restore", "latest")
		Warns(t, next.Plan(config).Diagnostics, "Volume will not be mounted", "volume shop-former was in use")
		next.MustApply(config)
		next.MustBeSettled(config)

		next.Keeps("web 2-dropped volumes: ['named:/data', 'other:/early', 'former:/late']")
		next.MustApply(config)
		next.Sees("shop-web", "/early/rows", "early")
		next.Sees("shop-web", "/late/rows", "late")

		small := NewKeeping(t)
		small.RunningOffsite(o.Repository)
		small.Keeps("web 2-dropped volumes: ['named:/data']")
		small.MustApply(BackedUp(small.Config, "restore", "latest", "exclude", []any{"other"}))
		if _, restored := small.Incus.VolumeContent(incustest.DefaultPool, "shop-other"); restored {
			t.Error("an excluded volume is restored")
		}
	})
}

func TestKilledRecoveryContinuesWithTheVolumesOfARemovedService(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const service = "  %s: {image: 'registry.example.net/keeper:1', restart: always, deploy: {replicas: 2}}\n"
		s := NewKeeping(t)
		o := s.RunningOffsite(backuptest.NewRepository())
		s.Write("compose.yaml", fmt.Sprintf("services:\n"+service+service, "gone", "web"))
		s.MustApply(BackedUp(s.Config))
		s.Appends("shop-gone-0", "/data/rows", "row")
		s.Must(o.Night())

		next := NewKeeping(t)
		next.RunningOffsite(o.Repository)
		next.Configure(Values{"lock_timeout": "2m"})
		next.Keeps(TwoReplicas)
		config := BackedUp(next.Config, "restore", "latest")
		names := func(r incustest.Request) bool {
			return strings.Contains(string(r.Body), `"name":"shop-gone-0-gone-data"`)
		}
		next.Incus.Kill(1, names, true)
		next.Apply(config)
		if !next.Incus.Killed() {
			t.Fatal("the apply has ended by itself")
		}

		next.Incus.Revive()
		next.TestResource = next.Stack()
		next.MustApply(config)
		if got := next.Incus.VolumeFiles(incustest.DefaultPool, "shop-gone-0-gone-data")["/rows"]; got != "row" {
			t.Errorf("the volume of the removed service has %q", got)
		}
	})
}

func TestRecoveryOfAFolderAllowsAVolumeThatIsNewerThanTheBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := NewKeeping(t)
		o := s.RunningOffsite(backuptest.NewRepository())
		s.Keeps("web 2-dropped volumes: ['" + PhotoFolder + ":/photos']")
		s.MustApply(BackedUp(s.Config, "folders", []any{PhotoFolder}))
		o.Agents.Append(PhotoFolder+"/a", "1")
		s.Must(o.Night())

		next := NewKeeping(t)
		recovered := next.RunningOffsite(o.Repository)
		next.Keeps("web 2-dropped volumes: ['" + PhotoFolder + ":/photos', 'named:/data']")
		next.MustApply(BackedUp(next.Config, "folders", []any{PhotoFolder}, "restore", "latest"))
		recovered.HasInFolder(map[string]string{"/a": "1"})
	})
}
