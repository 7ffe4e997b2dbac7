package backups_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

func TestClusterReturnsToABackupAndBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := backedUpDatabase(t)
		d.config = With(d.config, "image", "db/17.6")
		d.MustApply(d.config)

		t.Log("a new cluster that fails changes nothing")
		d.Incus.OnStart = func(incus.Instance) error { return errors.New("no memory") }
		Says(t, d.Apply(d.returning()), "Rolled back", "no memory")
		d.has("db", 3, "ab")
		d.Incus.OnStart = nil

		t.Log("the old cluster needn't run")
		for _, member := range d.members("db") {
			d.Await(d.Incus.Client(t).UpdateInstanceState(t.Context(), member, incus.InstanceStatePut{Action: "stop"}))
		}
		d.Refresh()
		d.AppliesWith(d.returning(), "Data will be restored")
		d.has("db", 3, "a")
		d.MustBeSettled(d.returning())
		d.Stores("db", "db-0-data-g1-kept@m1 db-0-data-g2@m1 db-1-data-g1-kept@m2 db-1-data-g2@m2 db-2-data-g1-kept@m3 db-2-data-g2@m3")

		t.Log("the return is undone, after an update")
		d.write("cd")
		d.config = With(d.returning(), "environment", Values{"A": "1"})
		d.MustApply(d.config)
		undone := With(d.config, "restore_point", "db-g1-17.6")
		Says(t, d.Apply(With(undone, "replicas", 1)), "Change refused", "Return with the replicas of that time")
		d.AppliesWith(undone, "becomes restore point db-g3-17.6")
		d.has("db", 3, "ab")
		d.MustBeSettled(undone)

		t.Log("no destroy deletes a restore point, and no creation starts on one")
		d.write("e")
		d.MustNot("destroy", d.Destroy())
		d.MustApply(undone)
		d.has("db", 3, "abe")
		if before, after := d.volumesWith("ab"), d.volumesWith("acd"); before != 3 || after != 3 {
			t.Errorf("the restore points have %d and %d volumes, want 3 each", before, after)
		}
	})
}

func TestReturnOfAClusterIsKilledAfterEachWrite(t *testing.T) {
	t.Parallel()
	const kept = 3 // volumes with the data from before the return

	for name, goOn := range map[string]func(d *database, returning Values){
		"applied again": func(d *database, returning Values) {
			d.MustApply(returning)
			d.has("db", returning["replicas"].(int), "a")
			d.MustBeSettled(returning)
			Warns(d.T, d.Plan(With(d.config, "restore_point", "db-g0-17.5")).Diagnostics, "Data will be restored")
		},
		"rolled back": func(d *database, _ Values) {
			rows := d.decidedRows()
			d.MustApply(d.config)
			d.has("db", 3, rows)
			d.MustBeSettled(d.config)
			d.Must(d.backUpOn("m2"))
		},
		"destroyed": func(d *database, _ Values) {
			rows := d.decidedRows()
			d.MustNot("destroy", d.Destroy())
			d.MustApply(d.config)
			d.has("db", 3, rows)
		},
	} {
		for _, replicas := range []int{3, 1} {
			t.Run(fmt.Sprint(name, " with ", replicas), func(t *testing.T) {
				t.Parallel()
				AfterEachWrite(t, 13, backedUpDatabase, func(d *database, write int) bool {
					returning := With(d.returning(), "replicas", replicas)
					if !d.KilledAt(write, returning) {
						return true
					}

					d.Refresh()
					goOn(d, returning)
					if n := d.volumesWith("ab"); n != kept {
						t.Errorf("%d volumes have the data from before the return, want %d", n, kept)
					}
					return false
				})
			})
		}
	}
}

func TestInterruptedReturnOfAClusterMeetsAFault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := backedUpDatabase(t)
		state, private := d.State, d.Private
		commits := func(r incustest.Request) bool { return bytes.Contains(r.Body, []byte(app.KeyCommitted)) }
		d.Incus.Kill(3, commits, true)
		d.Apply(d.returning())
		d.Incus.Revive()
		d.State, d.Private = state, private
		time.Sleep(2 * time.Minute) // its locks expire

		t.Log("a new member has stopped")
		d.Await(d.Incus.Client(t).UpdateInstanceState(t.Context(), "db-1-g1", incus.InstanceStatePut{Action: "stop"}))
		d.Refresh()
		Says(t, d.Apply(d.returning()), "Apply failed", "db-1-g1 of the new cluster has stopped")
		d.Sees("db-0-g0", Rows, "ab")
		d.Await(d.Incus.Client(t).UpdateInstanceState(t.Context(), "db-1-g1", incus.InstanceStatePut{Action: "start"}))

		t.Log("a node is lost")
		d.Incus.OfflineMember("m3")
		d.Refresh()
		Mentions(t, d.Apply(d.returning()), "Bring it back, or remove it")
		d.Rests("db-0-g0", "db-1-g0")

		d.Incus.OnlineMember("m3")
		d.Refresh()
		d.MustApply(d.returning())
		d.has("db", 3, "a")
	})
}

func TestClientsOfAClusterFollowItsReturn(t *testing.T) {
	t.Parallel()
	const address = "10.99.1.1"
	setUp := func(t *testing.T) *database {
		d := newDatabaseOn(t, backuptest.NewRepository(), []incustest.Option{incustest.WithPool(incustest.DefaultPool, "btrfs")})
		d.isSource = func(string) bool { return true }
		d.config["ports"] = []any{"5432:5432"}
		d.config["endpoint"] = Values{"listen_address": address, "ports": []any{Values{"listen": 5432}}}
		d.MustApply(d.config)
		d.write("a")
		d.Must(d.offsite.BackUpNow())
		return d
	}

	AfterEachWrite(t, 7, setUp, func(d *database, write int) bool {
		killed := d.KilledAt(write, d.returning())
		forward, _ := d.Incus.ForwardInForce(incustest.DefaultNetwork, address)
		old, _ := d.Incus.Instance("db-0-g0")
		if old.Running() && forward.Ports[0].TargetAddress != d.Incus.Address(old.Name) {
			t.Errorf("the old cluster runs, but the endpoint routes to %s", forward.Ports[0].TargetAddress)
		}

		d.Refresh()
		d.MustApply(d.returning())
		d.PortLeadsTo(5432, "db-0-g1")
		if forward, _ = d.Incus.ForwardInForce(incustest.DefaultNetwork, address); forward.Ports[0].TargetAddress != d.Incus.Address("db-0-g1") {
			t.Errorf("the endpoint routes to %s", forward.Ports[0].TargetAddress)
		}
		return !killed
	})
}

// decidedRows returns the rows that an interrupted return leaves, if no apply continues it.
func (d *database) decidedRows() string {
	if slices.ContainsFunc(d.Incus.Instances(), func(i incus.Instance) bool { return i.Config[app.KeyCommitted] != "" }) {
		return "a"
	}
	return "ab"
}
