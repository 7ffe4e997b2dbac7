package stacks_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestDatabaseIsUpgradedOnceAndReturns(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	Says(t, u.Plan(With(u.Config, "variables", Values{"PG": "18"})).Diagnostics, "Change refused", `overrides = { "db" = { upgrade_to = "18" } }`)
	u.AppliesWith(u.To("18"), "Database is upgraded", "from PostgreSQL 17 to 18")
	u.Serves("18", "rows dump load")
	u.MustBeSettled(u.To("18"))
	u.MustApply(With(u.To("18"), "variables", Values{"PG": "18", "TAG": "1.1.0"}))
	u.Serves("18", "rows dump load")

	Says(t, u.Plan(u.To("17")).Diagnostics, "Change refused", "the data is from 18", "give it a new volume")
}

func TestSidecarIsADatabaseOnlyIfItHasData(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	u.Write("compose.yaml", ShopWithSidecar(`entrypoint: /run.sh, volumes: ["/srv/dumps:/dumps"]`))
	u.MustApply(u.Config)
	consents := Values{}
	config := With(With(u.Config, "variables", Values{"PG": "18"}), "overrides", consents)
	followAdviceFor := func(service string) {
		said := Texts(u.Plan(config).Diagnostics)
		advice := regexp.MustCompile(`overrides = { "` + service + `" = { (\w+) = "(\d+)" } }`).FindStringSubmatch(said)
		if advice == nil {
			t.Fatalf("no advice for %s in:\n%s", service, said)
		}
		consents[service] = Values{advice[1]: advice[2]}
		u.MustNot("plan", u.Plan(config).Diagnostics)
	}

	followAdviceFor("db")
	u.Incus.Append("shop-aside", "/data/PG_VERSION", "17")
	followAdviceFor("aside")

	u.Fails = major.Load
	u.Spares = "shop-db"
	Says(t, u.Apply(config), "Rolled back", `"aside": could not upgrade`, `extension "vector" is not available`)
	u.Fails = ""
	u.MustApply(config)
}

func TestRestorePointUndoesAnUpgrade(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	u.MustApply(u.To("18"))
	u.MustApply(With(u.Config, "restore_point", u.Incus.SnapshotsOn("", "default", "shop-db")[0]))
	u.Serves("17", "rows")
	u.MustApply(u.To("18"))
	u.Serves("18", "rows dump load")
}

func TestBackupFromBeforeAnUpgradeIsRestored(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	repository := backuptest.NewRepository()
	o := u.RunningOffsite(repository)
	u.Config = BackedUp(u.Config)
	u.MustApply(u.Config)
	u.Must(o.BackUpNow())
	before := "backup." + repository.Snapshots()[0].ID
	u.MustApply(u.To("18"))

	u.MustNot("refresh", u.Refresh())
	if said := u.Apply(With(u.To("18"), "restore_point", before)); !HasError(said) {
		t.Fatal("the new version has got the old data")
	}
	u.MustApply(With(u.Config, "restore_point", before))
	if got, _ := u.Incus.VolumeContent("default", "shop-db"); got != "rows" || At(u.State, "services.db.version") != "17" {
		t.Errorf("version %s runs on %q", At(u.State, "services.db.version"), got)
	}
}

func TestPlanSaysThatAnUpgradeLacksSpace(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t)
	u.Incus.Append("shop-db", "/data/base/1/table", strings.Repeat("x", 64<<10))
	u.Incus.UsedSpace = 100<<30 - 100<<10
	Mentions(t, u.Plan(u.To("18")).Diagnostics, "For 64 KiB of data, it needs about 128 KiB", "has only 100 KiB free for the upgrade of db")
}

func TestFailedUpgradeEndsWithTheOldVersion(t *testing.T) {
	t.Parallel()
	for _, step := range []string{major.Dump, major.Load, "the gate"} {
		u := RunningUpgrading(t)
		u.Fails = step
		config := u.To("18")
		cause := `extension "vector" is not available`
		if step == "the gate" {
			cause = BadVersion
			config = With(config, "variables", Values{"PG": "18", "TAG": "2.0.0-bad"})
		}
		Says(t, u.Apply(config), "Rolled back", cause)
		u.Serves("17", "rows")
	}
}

func TestRehearsedUpgradeFailsBeforeAnythingStops(t *testing.T) {
	t.Parallel()
	u := RunningUpgrading(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	config := With(u.To("18"), "rollout", With(u.Config["rollout"].(Values), "rehearse", true))
	u.Fails = major.Load
	u.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if u.Fails != "" && strings.HasPrefix(i.Name, "shop-") {
			t.Errorf("%s is stopped", i.Name)
		}
		return nil
	}
	Mentions(t, u.Apply(config), "never stopped", `extension "vector" is not available`)
	u.Serves("17", "rows")

	u.Fails = ""
	u.MustApply(config)
	u.Serves("18", "rows dump load")
}

func TestKilledUpgradeGoesOnOrReturns(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 19, func(t *testing.T) *Upgrading { t.Helper(); return RunningUpgrading(t) }, func(u *Upgrading, write int) bool {
		killed := u.KilledAt(write, u.To("18"))
		if write%3 == 0 {
			u.MustNot("refresh", u.Refresh())
			u.MustNot("destroy", u.Destroy())
			if got, _ := u.Incus.VolumeContent("default", "shop-db"); !slices.Contains([]string{"rows", "rows dump load"}, got) {
				u.T.Errorf("the destroy has left %q", got)
			}
			return !killed
		}
		u.MustApply(u.To("18"))
		u.Serves("18", "rows dump load")
		return !killed
	})
}

func TestUpgradeWithoutAWayBackIsRefused(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct{ before, after, why string }{
		"a folder of the server": {"/srv/db:/data", "/srv/db:/data", `adopt_folders = ["/srv/db"]`},
		"a mount in the data":    {"db:/data, /srv/wal:/data/pg_wal", "db:/data, /srv/wal:/data/pg_wal", "/data/pg_wal is a mount inside its data folder"},
		"another volume":         {"db:/data", "media:/data", "mount that at /data"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			u := &Upgrading{Shop: NewShop(t)}
			u.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", one.before, 1))
			u.MustApply(u.Config)
			u.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", one.after, 1))
			Says(t, u.Plan(u.To("18")).Diagnostics, "Change refused", one.why)
		})
	}

	u := RunningUpgrading(t)
	Says(t, u.Plan(With(u.Config, "overrides", Values{"web": Values{"upgrade_to": "18"}})).Diagnostics, "Change refused", "not one of PostgreSQL")
	u.MustNot("destroy", u.Destroy())
	Says(t, u.Plan(u.To("18")).Diagnostics, "Change refused", "First apply with the old image")
}

func TestReturnToAnotherMajorVersionNeedsItsAdoptedFolder(t *testing.T) {
	t.Parallel()
	s := NewDiary(t)
	s.Config = With(s.Config, "rollout", Values{"keep_snapshots": 3})
	s.Write("compose.yaml", strings.Replace(ShopFile, "db:/data", "/srv/db:/data", 1))
	s.MustApply(s.Config)
	s.MustApply(s.Tag("1.1.0"))
	s.Incus.Append("shop-db", "/data/rows", "1")
	adopted := adopting(s.Config, "/srv/db")
	s.MustApply(adopting(s.Tag("1.1.0"), "/srv/db"))
	s.MustApply(With(With(adopted, "variables", Values{"TAG": "1.1.0", "PG": "18"}), "overrides", Values{"db": Values{"version": "18"}}))

	Says(t, s.Plan(With(adopted, "restore_point", "shop-g0")).Diagnostics, "Change refused", "from before the adoption of /srv/db")
	s.MustApply(With(adopting(s.Tag("1.1.0"), "/srv/db"), "restore_point", "shop-g2"))
}
