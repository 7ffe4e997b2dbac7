package rollout_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/restore"
)

func TestWhatOnlyTheDatabaseGotAfterAKillBecomesARestorePoint(t *testing.T) {
	for name, kill := range map[string]func(*wiki){
		"before the new version started": func(w *wiki) {
			w.Server.Kill(2, incustest.To(http.MethodPut, "/1.0/instances/db/state"), true)
			w.Killed(w.to("1.1.0", ""))
		},
		"at the end of the restore, before a reboot": func(w *wiki) {
			w.Server.Kill(1, incustest.To(http.MethodPut, "/1.0/storage-pools/default/volumes/custom/db-0-data"), true)
			w.Killed(w.to("2.0.0", ""))
			must(w.T, w.Server.Edit("db", func(i *incus.Instance) { i.Status, i.LastUsedAt = "Running", time.Now() }))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
				kill(w)
				w.write("b")
				w.Must(w.to("1.0.0", ""))
				w.expect("1.0.0", "1.0.0 a")
				points := slices.DeleteFunc(w.points(), func(name string) bool { return strings.HasPrefix(name, "wiki-failed-") })
				if len(points) != 1 {
					t.Fatalf("the restore points are %q", points)
				}
				w.Must(w.to("1.0.0", points[0]))
				w.expect("1.0.0", "1.0.0 a b")
			})
		})
	}
}

func TestApplyThatFailsAfterRestoringAnInterruptedUpdateStartsTheOldVersion(t *testing.T) {
	for name, tc := range map[string]struct {
		kind  error
		apply func(*wiki) (rollout.Result, error)
	}{
		"no image":         {rollout.ErrImage, func(w *wiki) (rollout.Result, error) { return w.to("9.9.9", "") }},
		"no restore point": {inventory.ErrRefused, func(w *wiki) (rollout.Result, error) { return w.to("1.0.0", "none") }},
		"stack":            {rollout.ErrImage, func(w *wiki) (rollout.Result, error) { return w.applyStack(w.asStack("9.9.9", "")) }},
	} {
		t.Run(name, func(t *testing.T) {
			withWiki(t, incustest.DefaultPool, func(_ *testing.T, w *wiki) {
				w.killWhileMigrated()
				w.Fails(tc.apply(w)).As(tc.kind, "An interrupted update was rolled back", "The previous version runs again.")
				w.expect("1.0.0", "1.0.0 a")
			})
		})
	}
}

func TestRestorePointOutlivesItsApp(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.Must(w.Destroy(t.Context(), "wiki", inventory.App{}))
		for _, name := range []string{"wiki", "db"} { // so that the new App can have the generation and the version of the restore point
			must(t, w.Server.SetVolumeContent(w.pool, name+"-0-data", "1.0.0 b"))
		}
		w.Must(w.apply(rollouttest.ToCreate(w.request("1.0.0", ""))))
		w.Must(w.to("1.0.0", ""))
		w.Fails(w.to("2.0.0", "")).As(rollout.ErrRolledBack, rollouttest.BadVersion)
		w.expectPoints("wiki-failed", "wiki-g0-1.0.0")
		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		w.expect("1.0.0", "1.0.0 a")
		w.expectPoints("wiki-g0-2-1.0.0", "wiki-failed", "wiki-g0-1.0.0")
	})
}

func TestDataOfAnOwnedUpstreamGoesBackOnlyWithItsApp(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Must(w.Apply(t.Context(), w.db("1.1.0")))
		back := w.db("1.0.0")
		back.RestorePoint = "db-g0-1.0.0"
		w.refuses(back, `Set restore_point on App "wiki" instead`)

		blog := rollouttest.ToCreate(w.To("1.0.0"))
		blog.App.Name, blog.App.Volumes = "blog", nil
		blog.App.Upstreams, blog.App.Restore = map[string]renderer.Upstream{"wiki": {App: "wiki"}}, map[string]bool{"wiki": true}
		w.refuses(blog, "has such an upstream itself")

		w.ownOnly = true
		w.Must(w.to("1.0.0", ""))
		w.Must(w.Apply(t.Context(), blog))
		w.ownOnly = false
		w.refuses(w.request("1.0.0", ""), `this App belongs to App "blog"`)
	})
}

func TestPlanRefusesTheOtherClientsOfAnOwnedUpstream(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		db := w.db("1.0.0")
		db.App.Ports = published(t, "127.0.0.1:5432:5432")
		w.Must(w.Apply(t.Context(), db))
		update := w.request("1.1.0", "")
		update.Rollout.HasSettleTime = false
		w.refuses(update, "clients of its ports or its endpoint could write to it")
		update.Rollout.Accepted.EarlyClients = true
		w.Must(w.Apply(t.Context(), update))
	})
}

func TestUpdateOfReplicasWithDifferentGenerationsHasOneRestorePoint(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.ownOnly = true
		w.Desired.App.Volumes = append(slices.Clone(w.Desired.App.Volumes), renderer.Volume{Name: "files", Path: "/files", Shared: true, ShareSafe: "tested"})
		scaled := func(version, point string, replicas int) plan.Request {
			want := w.request(version, point)
			want.Replicas.Count, want.App.Replicas = replicas, replicas
			return want
		}
		w.Must(w.apply(scaled("1.1.0", "", 1)))
		w.Must(w.apply(scaled("1.1.0", "", 2)))
		must(t, w.Server.SetVolumeContent(w.pool, "wiki-1-data", "old"))
		w.Must(w.apply(scaled("1.2.0", "", 2)))
		must(t, w.Server.SetVolumeContent(w.pool, "wiki-1-data", "new"))
		w.expectPoints("wiki-g1-1.1.0")

		back := scaled("1.1.0", "wiki-g1-1.1.0", 2)
		if found := w.plans(back); !strings.Contains(found, "The volume wiki-files is not part of the restore point") {
			t.Errorf("the plan reports %q", found)
		}
		w.Must(w.apply(back))
		if got, _ := w.Server.VolumeContent(w.pool, "wiki-1-data"); got != "old" || w.data("wiki") != "1.0.0 a 1.1.0" {
			t.Errorf("the replicas have the data %q and %q", w.data("wiki"), got)
		}
	})
}

func TestRestorePointNamesItsSpareVolumes(t *testing.T) {
	withWiki(t, "tank", func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.Must(w.to("1.0.0", "wiki-g0-1.0.0"))
		all, err := w.RestorePoints(t.Context(), "wiki")
		must(t, err)
		for _, holder := range all[0].Holders() {
			if name := strings.TrimPrefix(holder, "tank/") + "/" + all[0].Name; !slices.Contains(w.allSnapshots(), name) {
				t.Errorf("there is no snapshot %s", name)
			}
		}
		if len(all[0].Holders()) != 2 {
			t.Errorf("the volumes are %q", all[0].Holders())
		}
	})
}

func TestOwnRestorePointFromBeforeAMajorUpgradeIsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		s.Desired.Rollout.KeepSnapshots = 1
		s.MustCreateDatabase(1)
		s.Must(s.Upgrade(rollouttest.OldMajorPatched))
		s.Must(s.Upgrade(rollouttest.NewMajor))
		back := s.To(rollouttest.OldMajor)
		back.RestorePoint = "web-g0-16.4"
		s.Fails(s.Apply(t.Context(), back)).As(inventory.ErrRefused, "Return to the old version")
	})
}

func TestCloneOfARestorePointHasItsDataAndChangesNothing(t *testing.T) {
	withWiki(t, incustest.DefaultPool, func(t *testing.T, w *wiki) {
		w.Must(w.to("1.1.0", ""))
		w.write("b")
		points, err := w.RestorePoints(t.Context(), "wiki")
		must(t, err)
		must(t, w.PointStore().Clone(t.Context(), points[0], func(v restore.Volume) incus.StorageVolume {
			return incus.StorageVolume{Name: "copy-of-" + v.Name, Config: map[string]string{"user.test": "true"}}
		}))
		if got, _ := w.Server.VolumeContent(incustest.DefaultPool, "copy-of-db-0-data"); got != "1.0.0 a" {
			t.Errorf("the clone has %q", got)
		}
		w.expect("1.1.0", "1.0.0 a 1.1.0 b")
	})
}
