package stacks_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func takesSnapshot(r incustest.Request) bool {
	return incustest.To("POST", "/1.0/storage-pools/*/volumes/custom/*/snapshots")(r)
}

func TestPostgreSQLIsFrozenAfterItsClientsHaveStopped(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	wasStopped := s.NotesStops()
	s.Incus.Meanwhile(1, takesSnapshot, func(context.Context) bool {
		db, _ := s.Incus.Instance("shop-db")
		if db.Status != incus.StatusFrozen || !wasStopped("shop-web") || !wasStopped("shop-cron") {
			t.Errorf("during the snapshots, the database is %s, or a client runs", db.Status)
		}
		return true
	})

	s.MustApply(s.Tag("1.1.0"))
	if s.Holds("1.0.0 1.1.0"); wasStopped("shop-db") {
		t.Error("the update has stopped the database")
	}

	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion, "All services run as before")
	if s.Holds("1.0.0 1.1.0"); !wasStopped("shop-db") {
		t.Error("the rollback has restored the data of a database that runs")
	}

	s.Appends("shop-db", "/data/base/5/16384_init", "of an unlogged table")
	wasStopped = s.NotesStops()
	c := s.Plan(s.Config)
	Mentions(t, c.Diagnostics, "the update stops all services")
	s.MustNot("update", s.CarryOut(c))
	if !wasStopped("shop-db") {
		t.Error("the restore point lacks the rows of an unlogged table")
	}
}

func TestRollbackResetsACacheAndBlamesNoOtherStack(t *testing.T) {
	t.Parallel()
	s := NewShop(t)
	s.Incus.AddContainerImage(FollowedServer, "redis:8", app.ImageConfig{Command: []string{"redis-server"}})
	s.Compose(`services:
  app: {SERVICE}
  cache: {image: "registry.example.net/redis:8"}
  db: {image: "registry.example.net/postgres:17", networks: [default, data]}
networks: {data: {name: data}}`)
	s.MustApply(s.Config)
	other := s.Beside("other", "services: {app: {SERVICE, environment: {A: $A}}}\nnetworks: {default: {name: data, external: true}}")
	other.MustApply(other.Config)

	s.Appends("shop-cache", "/jobs", "old")
	s.Incus.OnStart = func(i incus.Instance) error {
		if i.Config[app.KeyApp] == "shop-app" && i.Config[app.KeyPhase] == string(app.Candidate) {
			s.Appends("shop-cache", "/jobs", " "+i.Config[app.KeyVersion])
		}
		return nil
	}
	s.AppliesWithout(s.Tag("1.1.0"), `stack "other"`)
	failed := s.Apply(s.Tag("2.0.0-bad"))
	Says(t, failed, "Rolled back", BadVersion, "The data of shop-app, shop-db is as", "has reset shop-cache")
	Omits(t, failed, `stack "other"`) // it was held back
	s.Sees("shop-cache", "/jobs", "old 1.1.0")
	if count := s.Incus.CountInstanceSnapshots(); count > 0 {
		t.Errorf("%d snapshots of instances are left", count)
	}

	s.Incus.FailNth(0, incustest.To("POST", "/1.0/instances/*/snapshots"), 500, `Project "default" doesn't allow for snapshot creation`)
	Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion, "has only restarted shop-cache")

	Omits(t, other.Apply(other.Tag("1.1.0")), `stack "shop"`) // it only shares the network
}

func TestServiceThatHasKeptRunningIsRestartedIfItFails(t *testing.T) {
	t.Parallel()
	s := RunningShop(t)
	wasStopped := s.NotesStops()
	exec := s.Incus.OnExec
	s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
		if c.Instance == "shop-db" && wasStopped("shop-web") && !wasStopped("shop-db") {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return exec(ctx, c)
	}

	s.MustApply(s.Tag("1.1.0"))
	if s.Holds("1.0.0 1.1.0"); !wasStopped("shop-db") {
		t.Error("the update has left a sick service")
	}
}

func TestSnapshotsBeginWhenTheProgramsHaveEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := RunningShop(t)
		var stopping atomic.Int32
		s.Incus.OnState = func(i incus.Instance, state *incus.InstanceState) {
			if i.Name != "shop-db" && stopping.Load() > 0 {
				state.Pid = -1
			}
		}
		s.Incus.OnStop = func(incus.Instance, incus.InstanceStatePut) error {
			stopping.Add(1)
			defer stopping.Add(-1)
			time.Sleep(time.Second)
			return nil
		}
		s.Incus.Meanwhile(1, takesSnapshot, func(context.Context) bool {
			if stopping.Load() == 0 {
				t.Error("the snapshots have waited for the end of the stops")
			}
			return true
		})

		s.MustApply(s.Tag("1.1.0"))
		s.Holds("1.0.0 1.1.0")
	})
}

func TestEarlySnapshotsAreTakenAgainAfterALateRestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := RunningShop(t)
		thaws := func(r incustest.Request) bool { return strings.Contains(string(r.Body), "unfreeze") }
		s.Incus.Meanwhile(1, thaws, func(context.Context) bool {
			time.Sleep(time.Second)
			s.Must(s.Incus.Edit("shop-cron", func(i *incus.Instance) { i.LastUsedAt = time.Now() }))
			s.Must(s.Incus.SetVolumeContent("default", "shop-media", "1.0.0 late"))
			return true
		})

		Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
		if got, _ := s.Incus.VolumeContent("default", "shop-media"); got != "1.0.0 late" {
			t.Errorf("the rollback has restored %q", got)
		}
	})
}
