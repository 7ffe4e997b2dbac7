package provider_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func takesSnapshot(r incustest.Request) bool {
	return incustest.To("POST", "/1.0/storage-pools/*/volumes/custom/*/snapshots")(r)
}

// notesStops returns a function that tells which instances were stopped.
func (s *shop) notesStops() func(instance string) bool {
	s.incus.ResetRequests()
	return func(instance string) bool {
		return slices.ContainsFunc(s.incus.Requests(), func(r incustest.Request) bool { return stopsAnInstance(r) && strings.Contains(r.Path, instance) })
	}
}

func TestPostgreSQLIsFrozenAfterItsClientsHaveStopped(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	wasStopped := s.notesStops()
	s.incus.Meanwhile(1, takesSnapshot, func(context.Context) bool {
		db, _ := s.incus.Instance("shop-db")
		if db.Status != incus.StatusFrozen || !wasStopped("shop-web") || !wasStopped("shop-cron") {
			t.Errorf("during the snapshots, the database is %s, or a client runs", db.Status)
		}
		return true
	})

	s.mustApply(s.tag("1.1.0"))
	if s.holds("1.0.0 1.1.0"); wasStopped("shop-db") {
		t.Error("the update has stopped the database")
	}

	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion, "All services run as before")
	if s.holds("1.0.0 1.1.0"); !wasStopped("shop-db") {
		t.Error("the rollback has restored the data of a database that runs")
	}

	s.appends("shop-db", "/data/base/5/16384_init", "of an unlogged table")
	wasStopped = s.notesStops()
	c := s.plan(s.config)
	mentions(t, c.diagnostics, "the update stops all services")
	s.mustNot("update", s.carryOut(c))
	if !wasStopped("shop-db") {
		t.Error("the restore point lacks the rows of an unlogged table")
	}
}

func TestRollbackResetsACacheAndNamesOtherStacks(t *testing.T) {
	t.Parallel()
	s := newShop(t)
	s.incus.AddContainerImage(followedServer, "redis:8", app.ImageConfig{Command: []string{"redis-server"}})
	s.compose(`services:
  app: {SERVICE}
  cache: {image: "registry.example.net/redis:8"}
  db: {image: "registry.example.net/postgres:17", networks: [default, data]}
networks: {data: {name: data}}`)
	s.mustApply(s.config)
	other := s.beside("other", "services: {app: {SERVICE, environment: {A: $A}}}\nnetworks: {default: {name: data, external: true}}")
	other.mustApply(other.config)

	s.appends("shop-cache", "/jobs", "old")
	s.incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyApp] == "shop-app" && i.Config[app.KeyPhase] == string(app.Candidate) {
			s.appends("shop-cache", "/jobs", " "+i.Config[app.KeyVersion])
		}
		return nil
	}
	s.appliesWith(s.tag("1.1.0"), "Data has other clients", `stack "other"`)
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion, "The data of shop-app, shop-db is as", "has reset shop-cache", `update: stack "other"`)
	s.sees("shop-cache", "/jobs", "old 1.1.0")
	if count := s.incus.CountInstanceSnapshots(); count > 0 {
		t.Errorf("%d snapshots of instances are left", count)
	}

	s.incus.FailNth(0, incustest.To("POST", "/1.0/instances/*/snapshots"), 500, `Project "default" doesn't allow for snapshot creation`)
	says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion, "has only restarted shop-cache")

	const database = `the data of db in stack "shop"`
	warns(t, other.plan(with(other.config, "variables", values{"A": "b"})).diagnostics, "Database outside restore points", database)
	says(t, other.apply(other.tag("2.0.0-bad")), "Rolled back", badVersion, "has not restored "+database)
}

func TestServiceThatHasKeptRunningIsRestartedIfItFails(t *testing.T) {
	t.Parallel()
	s := runningShop(t)
	wasStopped := s.notesStops()
	exec := s.incus.OnExec
	s.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "shop-db" && wasStopped("shop-web") && !wasStopped("shop-db") {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return exec(ctx, c)
	}

	s.mustApply(s.tag("1.1.0"))
	if s.holds("1.0.0 1.1.0"); !wasStopped("shop-db") {
		t.Error("the update has left a sick service")
	}
}

func TestSnapshotsBeginWhenTheProgramsHaveEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := runningShop(t)
		var stopping atomic.Int32
		s.incus.OnState = func(i incus.Instance, state *incus.InstanceState) {
			if i.Name != "shop-db" && stopping.Load() > 0 {
				state.Pid = -1
			}
		}
		s.incus.OnStop = func(incus.Instance, incus.InstanceStatePut) error {
			stopping.Add(1)
			defer stopping.Add(-1)
			time.Sleep(time.Second)
			return nil
		}
		s.incus.Meanwhile(1, takesSnapshot, func(context.Context) bool {
			if stopping.Load() == 0 {
				t.Error("the snapshots have waited for the end of the stops")
			}
			return true
		})

		s.mustApply(s.tag("1.1.0"))
		s.holds("1.0.0 1.1.0")
	})
}

func TestEarlySnapshotsAreTakenAgainAfterALateRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := runningShop(t)
		thaws := func(r incustest.Request) bool { return strings.Contains(string(r.Body), "unfreeze") }
		s.incus.Meanwhile(1, thaws, func(context.Context) bool {
			time.Sleep(time.Second)
			s.must(s.incus.Edit("shop-cron", func(i *incus.Instance) { i.LastUsedAt = time.Now() }))
			s.must(s.incus.SetVolumeContent("default", "shop-media", "1.0.0 late"))
			return true
		})

		says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
		if got, _ := s.incus.VolumeContent("default", "shop-media"); got != "1.0.0 late" {
			t.Errorf("the rollback has restored %q", got)
		}
	})
}
