package provider_test

import (
	"context"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/stack/major"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// upgrading is a shop whose database notes its dump and its load in its data. The step in fails does that, and then fails.
type upgrading struct {
	*shop
	fails  string
	spares string // a volume on which no step fails
}

func runningUpgrading(t *testing.T, options ...incustest.Option) *upgrading {
	t.Helper()
	u := &upgrading{shop: newShop(t, options...)}
	u.incus.OnStart = nil
	exec := u.incus.OnExec
	u.incus.OnExec = func(ctx context.Context, c incustest.Command) (result incus.ExecResult, err error) {
		step := c.Command[len(c.Command)-1]
		if step != major.Dump && step != major.Load {
			return exec(ctx, c)
		}

		i, _ := u.incus.Instance(c.Instance)
		for name, device := range i.ExpandedDevices {
			if device["type"] == "nic" || device["type"] == "proxy" {
				t.Errorf("clients may reach %s through %s", i.Name, name)
			}
		}
		volume := i.Devices["homelab-ops.volume"]["source"]
		before, _ := u.incus.VolumeContent("default", volume)
		if step == u.fails && volume != u.spares {
			result = incus.ExecResult{ExitCode: 1, Stderr: []byte(`extension "vector" is not available`)}
		}
		return result, u.incus.SetVolumeContent("default", volume, before+" "+step)
	}
	u.mustApply(u.config)
	u.must(u.incus.SetVolumeContent("default", "shop-db", "rows"))
	return u
}

func (u *upgrading) to(major string) values {
	return with(with(u.config, "variables", values{"PG": major}), "overrides", values{"db": values{"upgrade_to": major}})
}

// serves fails unless only the services exist, and the database runs a version on some data.
func (u *upgrading) serves(version, data string) {
	u.t.Helper()
	db, _ := u.incus.Instance("shop-db")
	got, _ := u.incus.VolumeContent("default", "shop-db")
	if !db.Running() || db.Config[app.KeyVersion] != version || got != data {
		u.t.Errorf("version %s is %s on %q, want %s on %q", db.Config[app.KeyVersion], db.Status, got, version, data)
	}
	u.has("shop-cron", "shop-db", "shop-web")
}

func TestDatabaseIsUpgradedOnceAndReturns(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	says(t, u.plan(with(u.config, "variables", values{"PG": "18"})).diagnostics, "Change refused", `overrides = { "db" = { upgrade_to = "18" } }`)
	u.appliesWith(u.to("18"), "Database is upgraded", "from PostgreSQL 17 to 18")
	u.serves("18", "rows dump load")
	u.mustBeSettled(u.to("18"))
	u.mustApply(with(u.to("18"), "variables", values{"PG": "18", "TAG": "1.1.0"}))
	u.serves("18", "rows dump load")

	says(t, u.plan(u.to("17")).diagnostics, "Change refused", "the data is from 18", "give it a new volume")
}

// shopWithSidecar returns a file whose service "aside" has the image of the database.
func shopWithSidecar(keys string) string {
	sidecar := `  aside: {image: "registry.example.net/postgres:${PG:-17}", restart: always, depends_on: [db], ` + keys + "}\n"
	return strings.Replace(shopFile, "  cron:\n", sidecar+"  cron:\n", 1)
}

func TestSidecarIsADatabaseOnlyIfItHasData(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	u.write("compose.yaml", shopWithSidecar(`entrypoint: /run.sh, volumes: ["/srv/dumps:/dumps"]`))
	u.mustApply(u.config)
	consents := values{}
	config := with(with(u.config, "variables", values{"PG": "18"}), "overrides", consents)
	followAdviceFor := func(service string) {
		said := texts(u.plan(config).diagnostics)
		advice := regexp.MustCompile(`overrides = { "` + service + `" = { (\w+) = "(\d+)" } }`).FindStringSubmatch(said)
		if advice == nil {
			t.Fatalf("no advice for %s in:\n%s", service, said)
		}
		consents[service] = values{advice[1]: advice[2]}
		u.mustNot("plan", u.plan(config).diagnostics)
	}

	followAdviceFor("db")
	u.incus.Append("shop-aside", "/data/PG_VERSION", "17")
	followAdviceFor("aside")

	u.fails = major.Load
	u.spares = "shop-db"
	says(t, u.apply(config), "Rolled back", `"aside": could not upgrade`, `extension "vector" is not available`)
	u.fails = ""
	u.mustApply(config)
}

func TestRestorePointUndoesAnUpgrade(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	u.mustApply(u.to("18"))
	u.mustApply(with(u.config, "restore_point", u.incus.SnapshotsOn("", "default", "shop-db")[0]))
	u.serves("17", "rows")
	u.mustApply(u.to("18"))
	u.serves("18", "rows dump load")
}

func TestBackupFromBeforeAnUpgradeIsRestored(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	repository := backuptest.NewRepository()
	o := u.runningOffsite(repository)
	u.config = backedUp(u.config)
	u.mustApply(u.config)
	u.must(o.backUpNow())
	before := "backup." + repository.Snapshots()[0].ID
	u.mustApply(u.to("18"))

	u.mustNot("refresh", u.refresh())
	if said := u.apply(with(u.to("18"), "restore_point", before)); !hasError(said) {
		t.Fatal("the new version has got the old data")
	}
	u.mustApply(with(u.config, "restore_point", before))
	if got, _ := u.incus.VolumeContent("default", "shop-db"); got != "rows" || at(u.state, "services.db.version") != "17" {
		t.Errorf("version %s runs on %q", at(u.state, "services.db.version"), got)
	}
}

func TestPlanSaysThatAnUpgradeLacksSpace(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t)
	u.incus.Append("shop-db", "/data/base/1/table", strings.Repeat("x", 64<<10))
	u.incus.UsedSpace = 100<<30 - 100<<10
	mentions(t, u.plan(u.to("18")).diagnostics, "For 64 KiB of data, it needs about 128 KiB", "has only 100 KiB free for the upgrade of db")
}

func TestFailedUpgradeEndsWithTheOldVersion(t *testing.T) {
	t.Parallel()
	for _, step := range []string{major.Dump, major.Load, "the gate"} {
		u := runningUpgrading(t)
		u.fails = step
		config := u.to("18")
		cause := `extension "vector" is not available`
		if step == "the gate" {
			cause = badVersion
			config = with(config, "variables", values{"PG": "18", "TAG": "2.0.0-bad"})
		}
		says(t, u.apply(config), "Rolled back", cause)
		u.serves("17", "rows")
	}
}

func TestRehearsedUpgradeFailsBeforeAnythingStops(t *testing.T) {
	t.Parallel()
	u := runningUpgrading(t, incustest.WithPool(incustest.DefaultPool, "btrfs"))
	config := with(u.to("18"), "rollout", with(u.config["rollout"].(values), "rehearse", true))
	u.fails = major.Load
	u.incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
		if u.fails != "" && strings.HasPrefix(i.Name, "shop-") {
			t.Errorf("%s is stopped", i.Name)
		}
		return nil
	}
	mentions(t, u.apply(config), "never stopped", `extension "vector" is not available`)
	u.serves("17", "rows")

	u.fails = ""
	u.mustApply(config)
	u.serves("18", "rows dump load")
}

func TestKilledUpgradeGoesOnOrReturns(t *testing.T) {
	t.Parallel()
	afterEachWrite(t, 19, func(t *testing.T) *upgrading { t.Helper(); return runningUpgrading(t) }, func(u *upgrading, write int) bool {
		killed := u.killedAt(write, u.to("18"))
		if write%3 == 0 {
			u.mustNot("refresh", u.refresh())
			u.mustNot("destroy", u.destroy())
			if got, _ := u.incus.VolumeContent("default", "shop-db"); !slices.Contains([]string{"rows", "rows dump load"}, got) {
				u.t.Errorf("the destroy has left %q", got)
			}
			return !killed
		}
		u.mustApply(u.to("18"))
		u.serves("18", "rows dump load")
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
			u := &upgrading{shop: newShop(t)}
			u.write("compose.yaml", strings.Replace(shopFile, "db:/data", one.before, 1))
			u.mustApply(u.config)
			u.write("compose.yaml", strings.Replace(shopFile, "db:/data", one.after, 1))
			says(t, u.plan(u.to("18")).diagnostics, "Change refused", one.why)
		})
	}

	u := runningUpgrading(t)
	says(t, u.plan(with(u.config, "overrides", values{"web": values{"upgrade_to": "18"}})).diagnostics, "Change refused", "not one of PostgreSQL")
	u.mustNot("destroy", u.destroy())
	says(t, u.plan(u.to("18")).diagnostics, "Change refused", "First apply with the old image")
}

func TestReturnToAnotherMajorVersionNeedsItsAdoptedFolder(t *testing.T) {
	t.Parallel()
	s := newDiary(t)
	s.config = with(s.config, "rollout", values{"keep_snapshots": 3})
	s.write("compose.yaml", strings.Replace(shopFile, "db:/data", "/srv/db:/data", 1))
	s.mustApply(s.config)
	s.mustApply(s.tag("1.1.0"))
	s.incus.Append("shop-db", "/data/rows", "1")
	adopted := adopting(s.config, "/srv/db")
	s.mustApply(adopting(s.tag("1.1.0"), "/srv/db"))
	s.mustApply(with(with(adopted, "variables", values{"TAG": "1.1.0", "PG": "18"}), "overrides", values{"db": values{"version": "18"}}))

	says(t, s.plan(with(adopted, "restore_point", "shop-g0")).diagnostics, "Change refused", "from before the adoption of /srv/db")
	s.mustApply(with(adopting(s.tag("1.1.0"), "/srv/db"), "restore_point", "shop-g2"))
}
