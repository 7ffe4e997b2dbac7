package rollout_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// asStack returns the requests for db and wiki as the stack "docs", in which db keeps its version.
func (w *wiki) asStack(version, point string) []plan.Request {
	db, wiki := w.db("1.0.0"), w.request(version, point)
	db.Prior.Config = new(db.DesiredState)
	db.Prior.RestorePoint = wiki.Prior.RestorePoint
	db.RestorePoint = point
	db.App.Owner = "docs"
	wiki.App.Owner = "docs"
	wiki.App.Restore = nil
	return []plan.Request{db, wiki}
}

func (w *wiki) applyStack(wants []plan.Request) (rollout.Result, error) {
	results, err := w.ApplyGroup(w.Context(), wants)
	if err == nil {
		w.state = wants[1].DesiredState
	}
	return results[1], err
}

func TestStackHasOneRestorePoint(t *testing.T) {
	onEachPool(t, func(t *testing.T, w *wiki) {
		w.Fails(w.applyStack(w.asStack("2.0.0", ""))).As(rollout.ErrRolledBack, "The data of db, wiki is as it was before this apply.")
		w.expect("1.0.0", "1.0.0 a")
		w.Must(w.applyStack(w.asStack("1.1.0", "")))
		w.write("b")
		w.Must(w.applyStack(w.asStack("1.0.0", "docs-g0")))
		w.expect("1.0.0", "1.0.0 a")
		w.Must(w.applyStack(w.asStack("1.1.0", "docs-g1")))
		w.expect("1.1.0", dataBefore)
		w.Must(w.applyStack(w.asStack("1.2.0", "docs-g1")))
		w.expectSnapshots("db-0-data/docs-failed", "db-0-data/docs-g3", "wiki-0-data/docs-failed", "wiki-0-data/docs-g3")
	})
}

func TestFailedCreationOfAStackRestoresTheVolumesThatItFound(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		wants := w.asStack("2.0.0", "")
		for n, want := range wants {
			w.Must(w.Destroy(t.Context(), want.App.Name, inventory.App{}))
			wants[n].Prior = plan.Prior{New: true}
		}
		w.Fails(w.applyStack(wants)).As(rollout.ErrGate)
		w.expectSnapshots("db-0-data/docs-failed", "wiki-0-data/docs-failed")
		if left := w.Server.Names(); len(left) > 0 || w.data("db") != "1.0.0 a" || w.data("wiki") != "1.0.0 a" {
			t.Errorf("%q remain, db has the data %q, and wiki has %q", left, w.data("db"), w.data("wiki"))
		}
	})
}

// TestStackKilledAtEachWrite is TestJointUpdateKilledAtEachWrite for a group in which one App keeps its instance.
func TestStackKilledAtEachWrite(t *testing.T) {
	for _, c := range jointCases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if c.point != "" {
				c.point = "docs-g0"
			}
			withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
				w.Must(w.applyStack(w.asStack("1.1.0", "")))
				w.write("b")
				w.afterEachWrite(17, func(write int) bool { return c.killStackAt(w, write) })
			})
		})
	}
}

func (c jointCase) killStackAt(w *wiki, write int) (killed bool) {
	healthy := w.Health
	c.fault(w)
	w.Server.Kill(write, incustest.Mutating, true)
	_, _ = w.ApplyGroup(w.T.Context(), w.asStack(c.version, c.point))
	killed = w.Server.Killed()
	w.Server.Revive()
	w.Health = healthy
	w.broken = ""

	version := "1.1.0"
	point := ""
	want := dataBefore
	if w.active() == c.version {
		version = c.version
		point = c.point
		want = c.after
	}
	w.Must(w.applyStack(w.asStack(version, point)))
	w.expect(version, want)
	return killed
}

func TestKilledStackConvergesIfOnlyOneServiceKeepsItsNewVersion(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		newDatabase := func(version string) []plan.Request {
			wants := w.asStack(version, "")
			wants[0].App.Image, wants[0].App.Version = "web/1.1.0", "1.1.0"
			return wants
		}
		w.Server.Kill(1, incustest.To(http.MethodPost, "/1.0/storage-pools/*/volumes/custom/*/snapshots"), true)
		w.Fails(w.applyStack(newDatabase("1.1.0"))).Because(incustest.ErrKilled.Error())
		w.Server.Revive()
		w.Must(w.applyStack(newDatabase("1.0.0")))
		w.expect("1.0.0", "1.0.0 a")
	})
}

func TestStackRefusesARestorePointForAnotherImageOfAnAppWithoutVolumes(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		w.Server.OnStart = func(incus.Instance) error { return nil }
		stack := func(version, point string) []plan.Request {
			wants := w.asStack(version, point)
			wants[0].App.Config, wants[1].App.Volumes = map[string]string{app.KeyStack: "docs"}, nil
			wants[1].App.Config = map[string]string{app.KeyStack: "docs", app.KeyService: "wiki"}
			return wants
		}
		w.Must(w.applyStack(stack("1.0.0", "")))
		w.Must(w.applyStack(stack("1.1.0", "")))
		w.Fails(w.applyStack(stack("1.1.0", "docs-g0"))).As(inventory.ErrRefused, `App "wiki"`, "give the service wiki the image web/1.0.0")
		w.Must(w.applyStack(stack("1.0.0", "docs-g0")))
	})
}

func TestStackWaitsOnceAndWatchesEachNewInstanceThatLong(t *testing.T) {
	const wait = 100 * time.Second // of the simulated clock
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		waits := func(database, version, point string, want time.Duration) (rollout.Result, error) {
			wants, began := w.asStack(version, point), time.Now()
			wants[0].App.Image, wants[0].App.Version = "web/"+database, database
			for n := range wants {
				wants[n].Rollout.MinHealthyTime, wants[n].Rollout.HealthyDeadline = wait, 2*wait
			}
			result, err := w.applyStack(wants)
			if took := time.Since(began); took/wait != want {
				t.Errorf("the change to %s and %s took %s, want %d times %s", database, version, took, want, wait)
			}
			return result, err
		}
		w.Must(waits("1.0.0", "1.1.0", "", 1))
		w.Fails(waits("1.0.0", "2.0.0", "", 2)).As(rollout.ErrRolledBack, rollouttest.BadVersion) // only the deadline
		w.Must(waits("1.0.0", "1.0.0", "docs-g0", 1))
		w.Must(waits("1.1.0", "1.1.0", "", 1))
	})
}

func TestAppThatIsReplacedAloneKilledAtEachWrite(t *testing.T) {
	for _, c := range [][2]string{{"1.1.0", "1.1.0"}, {"1.1.0", "1.0.0"}, {"2.0.0", "1.0.0"}} {
		withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
			alone := func(version string) []plan.Request {
				wants := w.asStack(version, "")
				wants[0].Stack, wants[1].Stack = plan.StackReplace, plan.StackReplace
				wants[0].KeepsRunning, wants[0].StaysOpen = true, true
				return wants
			}
			before, _ := w.Server.Instance("db")
			w.Server.OnStart = func(incus.Instance) error { return nil } // it migrates nothing

			w.afterEachWrite(17, func(write int) (killed bool) {
				w.Server.Kill(write, incustest.Mutating, true)
				_, _ = w.ApplyGroup(t.Context(), alone(c[0]))
				killed = w.Server.Killed()
				w.Server.Revive()

				w.write("b")
				w.Must(w.applyStack(alone(c[1])))
				w.expect(c[1], "1.0.0 a b")
				if db, _ := w.Server.Instance("db"); !db.LastUsedAt.Equal(before.LastUsedAt) || len(w.allSnapshots()) > 0 {
					t.Errorf("%s: db has started at %s, and the snapshots are %q", c, db.LastUsedAt, w.allSnapshots())
				}
				return killed
			})
		})
	}
}

func TestRollbackBeforeAnyStartSavesTheWritesOfAServiceThatKeptRunning(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		wants := w.asStack("1.1.0", "")
		wants[0].KeepsRunning = true
		w.Server.FailNth(1, incustest.To(http.MethodPost, "/1.0/instances/wiki"), http.StatusBadRequest, "no rename today")
		w.Fails(w.applyStack(wants)).As(rollout.ErrRolledBack, "no rename today", "is kept as restore point docs-failed-")
		w.expect("1.0.0", "1.0.0 a")
	})
}

func TestUpstreamThatNeedsItsDependentComesBackAfterFailuresAndKills(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
		healthy := w.Health
		w.Health = func(instance, version string, age time.Duration) error {
			if wiki, _ := w.Server.Instance("wiki"); !wiki.Running() {
				return errors.New("no client")
			}
			return healthy(instance, version, age)
		}
		loose := func(database, version string) []plan.Request {
			wants := w.asStack(version, "")
			wants[0].App.Image = "web/" + database
			wants[0].App.Version = database
			wants[1].Start.Loose = []string{"db"}
			return wants
		}
		w.Fails(w.applyStack(loose("1.0.0", "2.0.0"))).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		for _, versions := range [][2]string{{"1.1.0", "1.0.0"}, {"1.0.0", "1.1.0"}} {
			w.Server.Kill(1, commitsGroup, false)
			w.Killed(w.applyStack(loose(versions[0], versions[1])))
			w.Must(w.applyStack(loose("1.0.0", "1.0.0")))
			w.expect("1.0.0", "1.0.0 a")
		}
	})
}

func TestAppThatStaysMayCrashOnceDuringAGateButNotAgainAndAgain(t *testing.T) {
	for _, crashes := range []int{1, 100} {
		withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
			onStart, left := w.Server.OnStart, crashes
			w.Server.OnStart = func(i incus.Instance) error {
				if i.Name == "db" && left > 0 {
					left--
					time.AfterFunc(20*time.Second, func() {
						if wiki, _ := w.Server.Instance("wiki"); wiki.Config[app.KeyVersion] == "1.1.0" {
							w.Server.Crash("db")
						}
					})
				}
				return onStart(i)
			}
			wants := w.asStack("1.1.0", "")
			for n := range wants {
				wants[n].Rollout.MinHealthyTime, wants[n].Rollout.HealthyDeadline = 30*time.Second, time.Minute
			}
			if crashes == 1 {
				w.Must(w.applyStack(wants))
			} else {
				w.Fails(w.applyStack(wants)).As(rollout.ErrRolledBack, "db", "main process")
			}
		})
	}
}

func TestAppThatStaysAndExitsAtItsStartIsRolledBackBeforeTheDeadline(t *testing.T) {
	for exits, fails := range map[int]bool{1: false, 2: false, 3: true} {
		withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
			onStart, healthy := w.Server.OnStart, w.Health
			left, willExit := exits, false
			w.Server.OnStart = func(i incus.Instance) error {
				if i.Name == "db" {
					willExit = left > 0
					left--
				}
				return onStart(i)
			}
			w.Health = func(instance, version string, age time.Duration) error {
				if instance == "db" && willExit {
					w.Server.Crash("db")
					return errors.New("connection refused")
				}
				return healthy(instance, version, age)
			}

			if fails {
				w.Fails(w.applyStack(w.asStack("1.1.0", ""))).As(rollout.ErrRolledBack, "the main process of db exited")
			} else {
				w.Must(w.applyStack(w.asStack("1.1.0", "")))
			}
			if db, _ := w.Server.Instance("db"); !db.Running() || db.Config["boot.autorestart"] != "true" {
				t.Errorf("after %d exits, db is %s, with boot.autorestart = %q", exits, db.Status, db.Config["boot.autorestart"])
			}
		})
	}
}
