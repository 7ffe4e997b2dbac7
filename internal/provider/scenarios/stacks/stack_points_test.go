package stacks_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestWayBackOutlastsTheUpdatesOfOtherServices(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.MustApply(n.Set("TAG", "1.1.0"))
	n.Pass(6 * 24 * time.Hour)
	n.AppliesWithout(n.Set("TAG", "1.1.0", "DB", "1.1.0"), WillPrune)
	n.HasPoints("shop-g1", "shop-g0")
	n.Pass(24 * time.Hour)
	n.AppliesWith(n.Set("TAG", "1.1.0", "DB", "1.1.0", "MODE", "b"), WillPrune, "deletes shop-g0 (")
}

func TestRestorePointStaysWhileItsVersionRunsAgain(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.MustApply(n.Set("TAG", "1.1.0"))
	n.AppliesWithout(n.Config, WillPrune)
	n.HasPoints("shop-g1", "shop-g0")
	n.Pass(7 * 24 * time.Hour)
	n.AppliesWith(n.Set("DB", "1.1.0"), WillPrune, "deletes shop-g1 (")
	n.MustApply(n.Set("DB", "1.1.0", "MODE", "b"))
	n.HasPoints("shop-g3", "shop-g2", "shop-g0")
	n.AppliesWith(n.Set("DB", "1.1.0", "MODE", "c"), WillPrune, "deletes shop-g3 (")
	n.AppliesWith(With(n.Set("DB", "1.1.0", "MODE", "c"), "rollout", Values{"keep_snapshots": 0}), WillPrune, "shop-g4", "shop-g2", "shop-g0")
	n.HasPoints()
}

func TestDroppedVolumeLosesNoRestorePointThatThePlanHasNotNamed(t *testing.T) {
	t.Parallel()
	s := NewKeeping(t)
	s.Keeps("web 2-dropped volumes: ['other:/b']")
	s.MustApply(s.Config)
	s.MustNot("destroy", s.Destroy())
	for _, keys := range []string{"volumes: ['named:/a']", "volumes: ['named:/a'], environment: {MODE: b}"} {
		s.Keeps("web 2-dropped " + keys)
		s.MustApply(s.Config)
	}
	s.HasSnapshots("shop-named", "shop-g0")

	s.Keeps("web 2-dropped volumes: ['other:/b']")
	s.AppliesWithout(s.Config, WillPrune)
	s.HasSnapshots("shop-named", "shop-g0", "shop-g1")
}

func TestAppKeepsTheSameRestorePointsAsAStack(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	version := func(version, mode string) Values {
		return Keeper(Allowed, Values{"image": "web/" + version, "environment": Values{"MODE": mode}})
	}
	r.MustApply(version("1.0.0", "a"))
	r.MustApply(version("1.1.0", "a"))
	r.AppliesWithout(version("1.0.0", "a"), WillPrune)
	r.AppliesWithout(version("1.0.0", "b"), WillPrune)
	r.AppliesWith(version("1.0.0", "c"), WillPrune, "deletes web-g2-1.0.0 (")
	w.HasSnapshots("web-0-data", "web-g0-1.0.0", "web-g1-1.1.0", "web-g3-1.0.0")

	w.MustNot("destroy", r.Destroy())
	r = w.App()
	r.MustApply(version("1.0.0", "a"))
	r.AppliesWith(version("1.0.0", "b"), WillPrune, "web-g0-1.0.0 (") // the update needs that name
}

func TestSlowClockPrunesNoNewRestorePoint(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	for n.MustApply(n.Set("MODE", "b")); n.Points()[0] != "shop-g2"; {
		before := n.Points()[0]
		_ = n.Clock.Sleep(t.Context(), -48*time.Hour)
		n.Configure(Values{}) // another computer, without cached lists
		n.AppliesWith(n.Set("MODE", before), WillPrune, before)
		if points := n.Points(); len(points) != 1 || points[0] == before {
			t.Fatalf("after %s, the restore points are %q", before, points)
		}
	}
}

func TestManyNightlyAppliesKeepFewRestorePoints(t *testing.T) {
	t.Parallel()
	n, most := RunningNotes(t), 0
	tags := []string{"1.1.0", "1.1.0", "1.2.0-late", "1.0.0", "2.0.0-bad", "1.2.0-late", "1.0.0"}
	nights := 2 * len(tags)
	if sample.Thorough() {
		nights = 30
	}
	for night := range nights {
		n.Apply(n.Set("TAG", tags[night%len(tags)], "DB", []string{"1.0.0", "1.1.0"}[night/4%2], "MODE", fmt.Sprint(night)))
		most = max(most, len(n.Points()))
	}
	// keep_snapshots, one for the same images, for each service one from before its image and one whose version runs again, and four failures
	if t.Logf("at most %d restore points; at the end: %s", most, n.Points()); most > 1+1+2+2+4 {
		t.Error("that is too many")
	}
}

func TestRollbackKeepsWhatClientsHaveWritten(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"btrfs", "zfs"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			n := NewNotes(t, incustest.WithPool(incustest.DefaultPool, driver))
			n.MustApply(n.Config)
			n.Appends("shop-web", "/data/rows", "before")
			n.Edit("data:/data,", "data:/data, new:/new,", "{data: ", "{new: , data: ")
			n.Incus.FailNth(1, incustest.To("POST", "/1.0/storage-pools/default/volumes/custom/shop-db/snapshots"), http.StatusBadRequest, "no")
			if failed := n.Apply(n.Set("TAG", "1.1.0")); !HasError(failed) || KeptAs.MatchString(Texts(failed)) || n.Volume("shop-new") != nil {
				t.Errorf("nothing has run, but something is kept:\n%s", Texts(failed))
			}
			n.OnCheck = func(string) bool {
				if n.Open() {
					n.Appends("shop-web", "/data/rows", " acknowledged")
					n.Appends("shop-web", "/new/rows", "new")
					n.OnCheck = nil
				}
				return true
			}
			point := KeptPoint(t, n.Apply(n.Set("TAG", "1.2.0-late")))
			n.Sees("shop-web", "/data/rows", "before")
			n.HasPoints(point)
			n.Incus.OnExec = nil
			n.MustApply(With(n.Set("TAG", "1.2.0-late"), "restore_point", point))
			n.Sees("shop-web", "/data/rows", "before acknowledged")
			n.Sees("shop-web", "/new/rows", "new")
		})
	}
}

func TestRollbackOfAnAppKeepsWhatClientsHaveWritten(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"btrfs", "zfs"} {
		for _, data := range []Values{{"path": "/data"}, {"path": "/data", "existing": "mine"}, {"path": "/data", "size": "1GiB"}} {
			w := NewWorld(t, incustest.WithPool(incustest.DefaultPool, driver))
			w.Must(w.Incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "mine"}))
			r, config := w.App(), Keeper(Allowed, Values{"volumes": Values{"data": data}})
			if r.MustApply(config); data["size"] != nil { // another instance has this volume too, so it can't be exchanged
				disk := map[string]string{"type": "disk", "pool": incustest.DefaultPool, "source": "web-0-data", "path": "/data"}
				op, err := w.Incus.Client(t).CreateInstance(t.Context(), incus.InstancesPost{
					Name: "backup", Source: incus.InstanceSource{Type: "none"},
					InstancePut: incus.InstancePut{Devices: map[string]map[string]string{"data": disk}},
				})
				w.Must(err)
				w.Must(op.Wait(t.Context()))
			}
			w.Incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
				if i, _ := w.Incus.Instance("web"); i.Config[app.KeyVersion] == "1.1.0" && i.Config[app.KeyPhase] == string(app.Active) {
					w.Incus.Append("web", "/data/rows", "x")
					return incus.ExecResult{ExitCode: 1}, nil
				}
				return incus.ExecResult{}, nil
			}
			config["rollout"].(Values)["settle_time"] = "5s"
			failed := r.Apply(With(config, "image", "web/1.1.0"))
			Says(t, failed, "Rolled back", BadVersion)
			w.Sees("web", "/data/rows", "")
			point := KeptPoint(t, failed)
			if !slices.ContainsFunc(w.Incus.Volumes(), func(v incus.StorageVolume) bool {
				return w.Incus.VolumeFiles(incustest.DefaultPool, v.Name+"/"+point)["/rows"] != ""
			}) {
				t.Errorf("%s, %v: no snapshot %s has the rows", driver, data, point)
			}
		}
	}
}

func TestMissedCheckInTheSettleTimeIsRepeated(t *testing.T) {
	t.Parallel()
	n, misses := RunningNotes(t), 2
	n.OnCheck = func(string) bool {
		if n.Open() {
			misses--
		}
		return !n.Open() || misses < 0
	}
	if n.MustApply(n.Set("TAG", "1.1.0")); misses >= 0 {
		t.Errorf("%d checks are still to miss", misses)
	}
}

func TestAddedServiceIsMonitoredAndKeepsItsRestorePoint(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.Edit("  db:\n", "  extra:\n    image: registry.example.net/web:${EXTRA}\n    healthcheck: {test: [CMD, healthy]}\n  db:\n")
	failed := n.Apply(n.Set("EXTRA", "1.2.0-late"))
	Says(t, failed, "Rolled back", "shop-extra became unhealthy after it began to serve")
	n.Has("shop-db", "shop-web")
	n.MustApply(n.Set("EXTRA", "1.0.0"))
	n.HasPoints("shop-g0", KeptPoint(t, failed))
}

func TestSnapshotsAreTakenAgainIfAnInstanceHasRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := RunningNotes(t)
		n.Incus.Meanwhile(1, incustest.To("POST", "/1.0/storage-pools/default/volumes/custom/shop-db/snapshots"), func(ctx context.Context) bool {
			time.Sleep(time.Second)
			op, err := n.Incus.Client(t).UpdateInstanceState(ctx, "shop-db", incus.InstanceStatePut{Action: "start"})
			n.Must(err)
			n.Must(op.Wait(ctx))
			n.Appends("shop-db", "/db/rows", "half")
			return true
		})
		n.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
			if content, _ := n.Incus.Append(i.Name, "/db/rows", ""); content == "half" {
				n.Appends(i.Name, "/db/rows", " and the rest")
			}
			return nil
		}
		n.MustApply(n.Set("TAG", "1.1.0"))
		if got := n.Incus.VolumeFiles(incustest.DefaultPool, "shop-db/shop-g0")["/rows"]; got != "half and the rest" {
			t.Errorf("the restore point has %q", got)
		}
	})
}

func TestApplyAfterAKillInTheSettleTimeChecksTheNewVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := RunningNotes(t)
		n.Configure(Values{"lock_timeout": "2m"})
		n.Appends("shop-web", "/data/rows", "before")
		state := n.State
		private := n.Private
		late := n.Set("TAG", "1.2.0-late")
		n.OnCheck = func(string) bool {
			if n.Open() {
				n.Incus.Kill(1, func(incustest.Request) bool { return true }, false)
				n.OnCheck = nil
			}
			return true
		}
		n.Apply(late)
		n.State, n.Private = state, private
		n.Incus.Revive()
		n.Appends("shop-web", "/data/rows", " and since")
		n.MustNot("refresh", n.Refresh())
		Says(t, n.Apply(late), "Unhealthy after promotion", "the old instance shop-web-g0", `restore_point = "shop-g0"`)
		n.Has("shop-db", "shop-web", "shop-web-g0")
		n.Sees("shop-web", "/data/rows", "before and since")
		n.MustApply(With(n.Config, "restore_point", "shop-g0"))
		n.Has("shop-db", "shop-web")
		n.Sees("shop-web", "/data/rows", "before")
	})
}

func TestStackThatHasReturnedDoesNotFollowItsTagBack(t *testing.T) {
	t.Parallel()
	n := NewNotes(t)
	push := func(version string) {
		n.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
		n.Configure(Values{})
	}
	push("1.0.0")
	config := With(n.Set("TAG", "latest"), "follow_tags", true)
	n.MustApply(config)
	push("1.1.0")
	for _, next := range []Values{config, With(config, "restore_point", "shop-g0")} {
		n.MustNot("refresh", n.Refresh())
		n.MustApply(next)
		n.MustBeSettled(next)
	}
	Mentions(t, n.Plan(With(config, "restore_point", "shop-g0")).Diagnostics, "this build was rolled back")
	n.Expect("services.web.version", "1.0.0")
	n.HasPoints("shop-g1", "shop-g0")
}

func TestAnotherProjectKeepsTheImageOfARestorePoint(t *testing.T) {
	t.Parallel()
	n := RunningNotes(t)
	n.MustApply(n.Set("TAG", "1.1.0", "DB", "1.1.0"))
	client := n.Incus.Client(t)
	n.Must(client.CreateProject(t.Context(), incus.Project{Name: "other", Config: map[string]string{"features.images": "false", "features.profiles": "false"}}))
	n.Configure(Values{"project": "other"})
	other := n.App()
	other.MustApply(Values{"name": "same", "type": "generic-stateless", "image": "registry.example.net/web:1.0.0", "replicas": 1})
	fingerprint := At(other.State, "image_fingerprint")
	n.MustNot("destroy", other.Destroy())
	if _, err := client.GetImage(t.Context(), fingerprint); err != nil {
		t.Errorf("the image of shop-g0: %v", err)
	}
}
