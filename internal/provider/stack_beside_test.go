package provider_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

func takesSnapshot(r incustest.Request) bool {
	return changesObjects(r) && strings.HasSuffix(r.Path, "/snapshots")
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
