package backups_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/temporary"
)

// These tests cover the provider's part of a return to a moment. Package archive tests the agent's part.

// loggedDatabase returns a database with the rows "a" in a backup, and "ab" now. The hour after its backup has a write-ahead log, whose replay adds the
// row "w". Like a real replay, it can't be repeated on the same files.
func loggedDatabase(t *testing.T) *database {
	t.Helper()
	d := backedUpDatabase(t)
	d.Pass(time.Hour)

	others := d.Incus.OnExec
	d.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		switch {
		case c.Command[0] == backup.Program && c.Command[1] == "fetch-log":
			return incus.ExecResult{Stdout: []byte(`{"timeline":1,"record":4096}`)}, nil
		case c.Command[0] == backup.Program && c.Command[1] == "list":
			listed, err := others(ctx, c)
			var all []backup.Snapshot
			_ = json.Unmarshal(listed.Stdout, &all) // it is empty after a kill
			for n, s := range all {
				all[n].Log = backup.Replayable{From: s.Time, Until: s.Time.Add(time.Hour)}
			}
			listed.Stdout, _ = json.Marshal(all)
			return listed, err
		case slices.Contains(c.Command, "prepare"):
			return incus.ExecResult{Stdout: []byte("/data\n/bin\n999 999\n")}, nil
		case slices.Contains(c.Command, "replay"):
			if marks, _ := d.Incus.Append(c.Instance, "/data/replayed", "x"); marks != "x" || d.replayFails {
				return incus.ExecResult{ExitCode: 1, Stderr: []byte("FATAL: recovery ended before configured recovery target was reached")}, nil
			}
			d.Appends(c.Instance, Rows, "w")
			return incus.ExecResult{}, nil
		}
		return others(ctx, c)
	}
	return d
}

// momentAfter returns the moment that follows the first backup by some time.
func (d *database) momentAfter(wait time.Duration) string {
	all := d.offsite.Repository.Snapshots()
	return app.MomentText(all[len(all)-1].Time.Add(wait).Truncate(time.Second))
}

func (d *database) hasNoTemporaries() {
	d.T.Helper()
	names := d.Incus.Names()
	for _, v := range d.Incus.Volumes() {
		names = append(names, v.Name)
	}
	if left := slices.DeleteFunc(names, func(name string) bool { return !temporary.IsInstance(name) }); len(left)+len(d.Partials()) > 0 {
		d.T.Errorf("%v and %v are left", left, d.Partials())
	}
}

func TestDatabaseReturnsToAMoment(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := loggedDatabase(t)
		moment := d.momentAfter(time.Minute)
		d.Refresh()

		t.Log("the plan refuses a moment without data")
		Says(t, d.Validate(With(d.config, "restore_point", strings.TrimSuffix(moment, "Z"))), "Invalid moment", "a time zone")
		Says(t, d.Validate(BackedUp(d.config, "restore", strings.TrimSuffix(moment, "Z"))), "Invalid backup", "a time zone")
		Says(t, d.Plan(With(d.config, "restore_point", d.momentAfter(-time.Minute))).Diagnostics, "Change refused", "The earliest moment that works")
		copied := With(d.config, "name", "copy")
		Says(t, d.App().Plan(BackedUp(copied, "from", "db", "restore", d.momentAfter(2*time.Hour))).Diagnostics, "Change refused", "is in the future")

		t.Log("a failed replay changes nothing")
		returning := With(d.config, "restore_point", moment)
		d.replayFails = true
		Says(t, d.Apply(returning), "Restore failed", "recovery ended before configured recovery target was reached")
		d.has("db", 3, "ab")
		d.replayFails = false

		d.Refresh()
		Warns(t, d.Apply(returning), "Backup was downloaded", "with its write-ahead log up to "+moment)
		d.has("db", 3, "aw")
		d.hasNoTemporaries()

		t.Log("another spelling is the same moment")
		d.write("c")
		d.MustApply(With(d.config, "restore_point", strings.Replace(moment, "Z", "+00:00", 1)))
		d.has("db", 3, "awc")

		t.Log("only the ID of a backup replays nothing")
		id := d.offsite.Repository.Snapshots()[0].ID
		for n, c := range [][2]string{{"latest", "aw"}, {moment, "aw"}, {id + "@latest", "aw"}, {id, "a"}} {
			name := fmt.Sprint("copy", n)
			d.App().MustApply(BackedUp(With(d.config, "name", name), "from", "db", "restore", c[0]))
			d.has(name, 3, c[1])
		}
	})
}

func TestReturnToAMomentIsKilledAfterEachWrite(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 7, loggedDatabase, func(d *database, write int) bool {
		returning := With(d.config, "restore_point", d.momentAfter(time.Minute))
		if !d.KilledAt(write, returning) {
			return true
		}

		d.Refresh()
		d.MustApply(returning)
		d.has("db", 3, "aw")
		d.hasNoTemporaries()
		if n := d.volumesWith("ab"); n != 3 {
			t.Errorf("%d volumes have the data from before the return, want 3", n)
		}
		return false
	})
}

func TestRestoreOfAMomentIsKilledAfterEachWrite(t *testing.T) {
	t.Parallel()
	AfterEachWrite(t, 7, loggedDatabase, func(d *database, write int) bool {
		copied, config := d.App(), BackedUp(With(d.config, "name", "copy"), "from", "db", "restore", d.momentAfter(time.Minute))
		if !copied.KilledAt(write, config) || len(d.members("copy")) > 0 { // from then on, it is the creation of any cluster
			return true
		}

		copied.MustApply(config)
		d.has("copy", 3, "aw")
		d.hasNoTemporaries()
		return false
	})
}
