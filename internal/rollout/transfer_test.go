package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// moving runs a test on an exclusive App with data. The next apply moves its volume to the pool "fast".
func moving(t *testing.T, test func(t *testing.T, s *sim), options ...incustest.Option) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, append(options, incustest.WithPool("fast", "btrfs"))...)
		s.Exclusive()
		s.MustCreate()
		s.Fill("precious")
		s.toPool(true)
		test(t, s)
		for _, b := range s.Violations {
			t.Error(b)
		}
	})
}

// expectNotMoved checks that the App runs the old version with its data in the old pool, and that no copy or snapshot of the data remains.
func (s *sim) expectNotMoved(what string) {
	s.T.Helper()
	s.Expect(what, "web active 1.0.0 Running → nothing")
	if _, pool := s.DataNow(); pool != incustest.DefaultPool {
		s.T.Errorf("%s: the volume is in the wrong pool %s", what, pool)
	}
	s.CheckData(what)
}

// expectMoved checks that the App runs the new version with its data in the new pool, and that no copy or snapshot of the data remains.
func (s *sim) expectMoved(what string) {
	s.T.Helper()
	s.Expect(what, "web active 1.1.0 Running → nothing")
	if _, pool := s.DataNow(); pool != "fast" {
		s.T.Errorf("%s: the volume is in the wrong pool %s", what, pool)
	}
	s.CheckData(what)
}

func TestPlanShowsWhereDataMoves(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Desired.App.Volumes[0].Size = "10GiB"
		result := s.Must(s.Upgrade("1.1.0"))
		const data = "volume \"data\" (size 10GiB) from pool default to pool fast"
		p := result.Plan
		if p.Strategy != plan.Recreate || !strings.Contains(p.Downtime, "copy data") {
			t.Errorf("the strategy is %s with downtime %q, want recreate with the time to copy data", p.Strategy, p.Downtime)
		}
		want := []string{
			"stop the old instance web", "snapshot the volumes of the old instance web", "copy " + data, "create the new instance web",
			"start the new instance web",
		}
		if !slices.Equal(p.Describe()[:5], want) {
			t.Errorf("unexpected steps: %v", p.Describe())
		}
		s.expectMoved("afterwards")
		if size := s.Server.Volumes()[0].Config["size"]; size != "10GiB" {
			t.Errorf("the volume's size is %q, want 10GiB", size)
		}
		again, err := s.Upgrade("1.1.0")
		if err != nil || !again.Plan.Empty() {
			t.Errorf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err)
		}
	})
}

func TestMoveNeedsAllowDowntime(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Desired.Rollout.AllowDowntime = false
		before := s.Server.Count(incustest.Mutating)
		_, err := s.Upgrade("1.0.0")
		for _, part := range []string{"would stop web and move volume \"data\" from pool default to pool fast", "rollout.allow_downtime = true"} {
			if !errors.Is(err, inventory.ErrRefused) || !strings.Contains(err.Error(), part) {
				t.Errorf("want a refusal that contains %q, got: %v", part, err)
			}
		}
		if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
			t.Errorf("%d API calls changed something, want none", n)
		}
	})
}

func TestSourceVolumeIsNotChangedBeforeThePromotion(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		before := s.Server.Count(incustest.Any)
		s.Must(s.Upgrade("1.1.0"))
		source := volumePath(incustest.DefaultPool)
		promoted := false
		for _, r := range s.Server.Requests()[before:] {
			promoted = promoted || promotionOf("web")(r)
			if r.Mutating() && !promoted && (r.Path == source || strings.HasPrefix(r.Path, source+"/snapshots")) {
				t.Errorf("%s %s was called before the promotion", r.Method, r.Path)
			}
		}
	})
}

// volumePath returns the API path of the App's volume in a pool.
func volumePath(pool string) string {
	return "/1.0/storage-pools/" + pool + "/volumes/custom/web-0-data"
}

// copying matches the API call that copies a volume to the pool "fast".
var copying = incustest.To(http.MethodPost, "/1.0/storage-pools/fast/volumes/custom")

func TestFailedCopyRollsBack(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.FailOperation(1, copying, "No space left on device")
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "copy volume web-0-data from pool default to pool fast", "No space left on device")
		s.expectNotMoved("afterwards")
	})
}

func TestVolumeInUseIsNotCopied(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		op, err := s.Incus.CreateInstance(t.Context(), incus.InstancesPost{
			Name: "backup", Source: incus.InstanceSource{Type: "image", Alias: "web/1.0.0"}, Start: true,
			InstancePut: incus.InstancePut{Profiles: []string{"default"}, Devices: map[string]map[string]string{
				"data": {"type": "disk", "pool": incustest.DefaultPool, "source": "web-0-data", "path": "/data"},
			}},
		})
		if err == nil {
			err = op.Wait(t.Context())
		}
		must(t, err)
		_, err = s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !strings.Contains(err.Error(), "instance backup also uses the volume and is running") {
			t.Errorf("want a rollback because another instance uses the volume, got: %v", err)
		}
		if n := s.Server.Count(copying); n != 0 {
			t.Errorf("%d copies were started, want none", n)
		}
		s.Server.Remove("backup")
		s.expectNotMoved("afterwards")
	})
}

func TestCopyOfChangedVolumeIsNotUsed(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.Slow(copying, time.Minute)
		go func() {
			time.Sleep(30 * time.Second)
			op, err := s.Incus.UpdateInstanceState(context.WithoutCancel(t.Context()), "web", incus.InstanceStatePut{Action: "start"})
			if err == nil {
				err = op.Wait(t.Context())
			}
			if err != nil {
				t.Error(err)
			}
		}()
		s.Fails(s.Upgrade("1.1.0")).As(rollout.ErrRolledBack, "instance web also uses the volume and is running")
		s.expectNotMoved("afterwards")
	})
}

// A run is cancelled while Incus copies the volume. Incus can't cancel the copy. The replica must run again without waiting for it, and the
// copy must not affect later runs.
func TestReplicaRunsAgainIfItsCopyIsCancelled(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		s.Server.Slow(copying, 3*time.Hour)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		began := time.Now()
		result, err := s.Apply(ctx, rollouttest.ToUpdate(s.To("1.1.0")))
		if !errors.Is(err, rollout.ErrRolledBack) || len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0].String(), "the server is still copying") {
			t.Errorf("the upgrade ended with %v and the warnings %v, want a rollback and a warning about the copy", err, result.Warnings)
		}
		s.Expect("afterwards", "web active 1.0.0 Running → nothing")
		if down := result.Downtime["0"]; down > 11*time.Minute || time.Since(began) > 13*time.Minute {
			t.Errorf("the downtime was %s and the run took %s, want both to end soon after the cancellation at 10m", down, time.Since(began))
		}
		s.Fill("written since")
		s.Server.Revive() // the next copy is fast, while the first copy continues
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the second move", "web active 1.1.0 Running → nothing")
		time.Sleep(3 * time.Hour)
		s.Desired.App.Description = "changed"
		s.Must(s.Upgrade("1.1.0"))
		s.expectMoved("after the first copy has ended")
	})
}

func TestIncompleteCopyIsDeleted(t *testing.T) {
	moving(t, func(t *testing.T, s *sim) {
		left := incus.StorageVolume{Name: "web-0-data-copy-deadbeef", Config: map[string]string{
			app.KeyApp: "web", app.KeyReplica: "0", app.KeyVolume: "data", app.KeyCopyOf: incustest.DefaultPool, app.KeyPhase: string(app.Copying),
		}}
		must(t, s.Incus.CreateStoragePoolVolume(t.Context(), "fast", left))
		s.Must(s.Upgrade("1.1.0"))
		s.expectMoved("afterwards")
	})
}

// TestKilledMoveThenDestroyedKeepsTheData kills a move at each API call that changes something, destroys the App, and creates it again
// in the pool that contains the data. The data must be complete and exist only once.
func TestKilledMoveThenDestroyedKeepsTheData(t *testing.T) {
	for n, done := 1, false; !done && !t.Failed(); n++ {
		for _, after := range []bool{false, true} {
			moving(t, func(t *testing.T, s *sim) {
				what := fmt.Sprintf("killed at write %d, write completed: %t", n, after)
				s.Server.Kill(n, incustest.Mutating, after)
				_, err := s.Upgrade("1.1.0")
				if done = err == nil; done {
					return
				}
				s.Server.Revive()
				if _, err := s.Destroy(t.Context(), "web", inventory.App{}); err != nil {
					t.Fatalf("%s: the destroy failed: %v", what, err)
				}
				all := s.Volumes()
				if len(all) != 1 || all[0].Name != "web-0-data" {
					t.Fatalf("%s: the volumes are %+v, want only web-0-data", what, all)
				}
				_, there := s.Server.VolumeContent("fast", "web-0-data")
				s.toPool(there)
				if _, err := s.Create(); err != nil {
					t.Fatalf("%s: the next create failed: %v", what, err)
				}
				s.CheckData(what)
			})
		}
		if n == 2 && done {
			t.Fatal("the move was not killed, because it makes fewer than two writes")
		}
	}
}

// TestDataOfFailedVersionIsNotUsed kills a rollback after it has deleted the new instance. That instance was promoted, wrote data to the
// copied volume and then failed. Afterwards, the App is destroyed or its instances are deleted by hand. The next create must use the old
// volume.
func TestDataOfFailedVersionIsNotUsed(t *testing.T) {
	for name, remove := range map[string]func(s *sim) error{
		"destroyed": func(s *sim) error {
			_, err := s.Destroy(s.T.Context(), "web", inventory.App{})
			return err
		},
		"deleted by hand": func(s *sim) error {
			for _, i := range s.Server.Names() {
				s.Server.Remove(i)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) { killRollbacks(t, remove) })
	}
}

// killRollbacks kills a rollback at each change that it makes after it has deleted the new instance. Then it calls remove, creates the App
// again and checks its data.
func killRollbacks(t *testing.T, remove func(s *sim) error) {
	t.Helper()
	killed := 0
	for n, done := 1, false; !done && !t.Failed(); n++ {
		for _, after := range []bool{false, true} {
			moving(t, func(t *testing.T, s *sim) {
				what := fmt.Sprintf("killed at write %d, write completed: %t", n, after)
				s.Health = func(_, version string, age time.Duration) error {
					if version == "1.1.0" && age > 5*time.Second {
						return errors.New("500 Internal Server Error")
					}
					return nil
				}
				started := s.Server.OnStart
				s.Server.OnStart = func(i incus.Instance) error {
					if i.Config[app.KeyVersion] == "1.1.0" {
						replica, pool := rollouttest.DataPlace(i)
						if err := s.Server.SetVolumeContentOn(replica, pool, s.Volume(), "written by the failed version"); err != nil {
							return err
						}
					}
					return started(i)
				}
				s.Server.Kill(n, incustest.Mutating, after)
				failure := s.Fails(s.Upgrade("1.1.0"))
				if done = !s.Server.Killed(); done {
					failure.Because(rollouttest.BadVersion)
					return
				}
				s.Server.Revive()
				if strings.Contains(s.Has(), " 1.1.0 ") || n < 10 {
					return // killed before the rollback had deleted the new instance
				}
				killed++
				if err := remove(s); err != nil {
					t.Fatalf("%s: %v", what, err)
				}
				s.toPool(false)
				if _, err := s.Create(); err != nil {
					t.Fatalf("%s: the next create failed: %v", what, err)
				}
				s.CheckData(what)
			})
		}
	}
	if killed == 0 {
		t.Error("no run was killed during its rollback")
	}
}
