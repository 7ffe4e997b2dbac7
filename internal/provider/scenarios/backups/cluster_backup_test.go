package backups_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
)

func TestClusterIsBackedUpOnceFromItsSource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(t, backuptest.NewRepository())
		d.offsite.Change("ping_url", "https://ping.example.net/a")
		d.MustApply(d.config)
		d.Incus.ResetRequests()

		t.Log("the standbys are stale")
		d.write("a")
		d.Appends("db-1-g0", Rows, "b")
		d.Must(d.night("m1", "m2", "m3"))
		d.saved("ab")
		HasTitles(t, d.Refresh())
		if pings := d.Agents.Pings(); len(pings) != 1 || strings.HasSuffix(pings[0], "/fail") {
			t.Errorf("the pings are %q, want one success", pings)
		}

		t.Log("any agent takes a command")
		d.Must(d.backUpOn("m3"))
		d.saved("ab", "ab")

		t.Log("the source changes during the snapshot")
		d.Appends("db-0-g0", Rows, "c")
		d.leadsOnUntil("m2", 2, "m1")
		d.Must(d.backUpOn("m2"))
		d.saved("ac", "ab", "ab")

		t.Log("all members have all writes")
		d.isSource = func(string) bool { return true }
		d.Must(d.night("m3", "m2", "m1"))
		d.offsite.HasBackups(4)

		t.Log("no member has")
		d.leadsOn("")
		failsWith(t, d.night("m1"), "db-1-g0: it is a standby")
		Mentions(t, d.Refresh(), "Backup failed", "no member is known to have all acknowledged writes")

		t.Log("a node is off")
		d.Incus.OfflineMember("m1")
		d.leadsOn("m3")
		d.Appends("db-2-g0", Rows, "d")
		d.Must(d.night("m2", "m3"))
		if newest := d.offsite.Repository.Snapshots()[0].Files()["db-data/rows"]; newest != "ad" {
			t.Errorf("the newest backup has %q, want the rows of m3", newest)
		}
		Omits(t, d.Refresh(), "Backup failed", "overdue")

		if n := d.Incus.Count(func(r incustest.Request) bool { return bytes.Contains(r.Body, []byte(`"freeze"`)) }); n > 0 {
			t.Errorf("the backups have frozen an instance %d times", n)
		}
		if left := d.Partials(); len(left) > 0 {
			t.Errorf("the clones %v are left", left)
		}
	})
}

func TestAgentStandsByUntilTheBackupOfItsClusterExists(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := newDatabase(t, backuptest.NewRepository())
		d.MustApply(d.config)
		d.write("a")
		serve := func() { d.Must(d.Agents.Serve(t.Context(), TheAgent+"-m1", 10*time.Minute)) }

		t.Log("the source moves before its agent has done anything")
		d.PassUntil(3, 29)
		d.leadsOnUntil("m2", 3, "m1")
		serve()
		d.saved("a")

		t.Log("the other agent makes the backup, and is lost afterwards")
		d.leadsOn("m2")
		d.Must(d.night("m2"))
		serve()
		d.saved("a", "a")
		d.Incus.OfflineMember("m2")
		d.Pass(12 * time.Hour)
		Omits(t, d.Refresh(), "overdue")
	})
}

func TestClusterComesBackOnOtherServers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		original := backedUpDatabase(t)

		t.Log("a copy beside the original")
		copied := BackedUp(With(original.config, "name", "copy"), "restore", "latest", "from", "db")
		Says(t, original.App().Plan(With(copied, "params", Values{"archive": "archive_command"})).Diagnostics, "Change refused", "archive of the original")
		original.App().MustApply(copied)
		original.has("copy", 3, "a")
		original.has("db", 3, "ab")

		for _, replicas := range []int{3, 1, 5} {
			d := newDatabase(t, original.offsite.Repository)
			config := With(d.config, "replicas", replicas)
			Says(t, d.Apply(config), "Change refused", "it would start without its data")

			config = BackedUp(config, "restore", "latest")
			Says(t, d.Apply(With(config, "image", "db/18.1")), "Change refused", "which version 18.1 can't open")
			d.AppliesWith(config, "Restore from a backup")
			d.has("db", replicas, "a")
			d.MustBeSettled(config)
		}
	})
}

func TestDrillStartsOneMemberOfACluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := backedUpDatabase(t)
		config := BackedUp(d.config, "drill_every", "30d")
		d.MustApply(config)
		d.Pass(time.Hour)
		d.Must(d.backUpOn("m2"))

		var started []string
		d.Incus.OnStart = func(i incus.Instance) error {
			started = append(started, i.Name)
			return nil
		}
		d.Pass(31 * 24 * time.Hour)
		d.Refresh()
		Warns(t, d.Apply(config), "Drill passed")
		if len(started) != 1 {
			t.Errorf("the drill has started %v, want one instance", started)
		}
		d.has("db", 3, "ab")
		d.Stores("db", "db-0-data-g0@m1 db-1-data-g0@m2 db-2-data-g0@m3")
	})
}

func TestWhatAClusterWithABackupRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := backedUpDatabase(t)
		refuses := func(r *TestResource, config Values, text string) {
			t.Helper()
			r.Refresh()
			Says(t, r.Apply(config), "Change refused", text)
		}

		inDir := With(With(d.config, "name", "other"), "volumes", Values{"data": Values{"path": "/data", "pool": "plain"}})
		Says(t, d.App().Apply(inDir), "Change refused", "has the driver dir")
		refuses(d.TestResource, With(d.config, "restore_point", "db-g7"), "There are no restore points")
		refuses(d.TestResource, With(d.returning(), "image", "db/18.1"), "which version 18.1 can't open")

		d.Incus.OfflineMember("m3")
		refuses(d.TestResource, d.returning(), "Bring the node back")
		d.Incus.OnlineMember("m3")
		d.has("db", 3, "ab")

		t.Log("a flaw of the software is in each plan")
		d.Refresh()
		d.Appends("db-0-g0", "/flaw", "it loses writes")
		for range 2 {
			Warns(t, d.Plan(d.config).Diagnostics, "Flawed software", "it loses writes")
		}

		t.Log("fewer replicas would start on a stale volume")
		d.Appends("db-2-g0", Rows, "c")
		Says(t, d.Replace(With(d.config, "replicas", 1)), "Change refused", "db-1-data-g0", "db-2-data-g0")
		d.MustNot("destroy", d.Destroy())
		Says(t, d.Apply(With(d.config, "replicas", 1)), "Change refused", "db-1-data-g0", "db-2-data-g0")
		d.MustApply(d.config)
		d.has("db", 3, "abc")
	})
}
