package backups_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

// watchedDatabase is a database with a monitor on m1.
type watchedDatabase struct {
	*database
	ear *Listener
}

func newWatchedDatabase(t *testing.T) watchedDatabase {
	t.Helper()
	d := watchedDatabase{database: newDatabase(t, backuptest.NewRepository())}
	delete(d.config, "backup")
	d.Incus.AddImage("db/stable", "17.5") // a repair must not need the argument version
	d.config["image"] = "db/stable"
	time.Sleep(time.Until(d.Clock.Now())) // the server has the time of the bubble
	d.MustApply(d.config)
	d.write("a")

	d.ear = &Listener{World: d.World}
	d.Agents.Receivers = d.ear
	d.Monitor().MustApply(HomeMonitor)
	d.ear.Look()
	d.ear.Process.Checker.Types = d.types
	d.hears()
	return d
}

// hears fails unless exactly such reports arrive within five minutes.
func (d watchedDatabase) hears(want ...string) {
	d.T.Helper()
	if got := d.ear.Listen(5 * time.Minute); !slices.EqualFunc(got, want, strings.Contains) {
		d.T.Errorf("the reports are %q, want %q", got, want)
	}
}

func (d *database) repair() {
	d.T.Helper()
	d.MustNot("refresh", d.Refresh())
	d.MustApply(d.config)
	d.MustBeSettled(d.config)
}

func TestBrokenMemberIsReportedAndRebuilt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newWatchedDatabase(t)

		d.Appends("db-0-g0", conditionFile, "cloning")
		d.hears()
		d.MustBeSettled(d.config)
		d.Incus.Remove("db-0-g0")
		d.hears("replica 0 of db has no instance")
		d.repair()
		d.hears("RESOLVED")

		d.Appends("db-1-g0", conditionFile, "left behind")
		d.hears("db-1-g0 does not replicate")
		Warns(t, d.Refresh(), "Redundancy is lost", "db-1-g0 does not replicate")
		Warns(t, d.Plan(d.config).Diagnostics, "Member will be rebuilt", "db-1-g0 is replaced by db-1-g1", "Its own data is deleted")
		d.repair()
		d.hears("RESOLVED")

		if got := d.members("db"); !slices.Equal(got, []string{"db-0-g1", "db-1-g1", "db-2-g0"}) || d.volumesWith("a") != 4 {
			t.Errorf("got the members %v, and %d volumes. Want one more, of the member that was deleted by hand", got, d.volumesWith("a"))
		}
	})
}

func TestRebuildKeepsTheOnlyCopyOfAWriteWhenKilled(t *testing.T) {
	t.Parallel()
	setUp := func(t *testing.T) *database {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.write("a")
		d.Appends("db-0-g0", Rows, "b") // the others go on with more rows, which a new member copies
		d.Appends("db-1-g0", Rows, "cd")
		d.Appends("db-2-g0", Rows, "cd")
		d.Appends("db-0-g0", conditionFile, "diverged")

		d.Pass(5 * time.Minute)
		d.MustNot("refresh", d.Refresh())
		Warns(t, d.Plan(d.config).Diagnostics, "Member will be rebuilt", "Its volumes are kept")
		return d
	}

	AfterEachWrite(t, 1, setUp, func(d *database, write int) bool {
		killed := d.KilledAt(write, d.config)
		d.repair()
		d.has("db", 3, "acd")
		if d.volumesWith("ab") != 1 {
			t.Errorf("killed at write %d: the volume of the broken member is gone", write)
		}
		return !killed
	})
}

func TestUpdateKeepsTheVolumeOfAMemberThatIsCutOff(t *testing.T) {
	t.Parallel()
	d := newDatabase(t, backuptest.NewRepository())
	d.MustApply(d.config)
	d.write("a")
	d.Appends("db-0-g0", Rows, "b")
	d.Appends("db-1-g0", Rows, "cd")
	d.Appends("db-2-g0", Rows, "cd")
	d.Appends("db-0-g0", conditionFile, "cut off")

	Warns(t, d.Apply(With(d.config, "environment", Values{"A": "1"})), "Volume of a broken member kept", "db-0-g0 may have had the only copy")
	if d.volumesWith("ab") != 1 || d.volumesWith("acd") != 3 {
		t.Error("want the volume of db-0-g0 beside those of the new members")
	}
}

func TestMembersAreSpreadWhenANodeIsAvailable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newWatchedDatabase(t)
		d.Drain("m3")
		d.repair()
		d.hears("has lost its redundancy")
		Warns(t, d.Refresh(), "Redundancy is lost", "can't tolerate the loss of node m1")

		d.Incus.JoinMember("m4")
		d.repair()
		d.has("db", 3, "a")
		d.hears("RESOLVED")
		HasTitles(t, d.Refresh())
	})
}

func TestReplicaThatHasMissedAnUpdateIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newWatchedDatabase(t)
		d.Incus.OfflineMember("m3")
		d.config = With(With(d.config, "environment", Values{"A": "b"}), "version", "17.5")
		d.repair()
		d.hears("node m3 is offline")

		d.Incus.BootMember("m3")
		d.hears("db-2-g0 has missed an update while its node was offline", "node m3 is offline")
		d.repair()
		d.hears("RESOLVED")
	})
}
