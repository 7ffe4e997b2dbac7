package provider_test

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

const willPrune = "Restore points will be deleted"

// points returns the attribute restore_points.
func (n *notes) points() (names []string) {
	var all []tftypes.Value
	n.must(fields(n.state)["restore_points"].As(&all))
	for _, one := range all {
		names = append(names, "")
		n.must(one.As(&names[len(names)-1]))
	}
	return names
}

func (n *notes) hasPoints(want ...string) {
	n.t.Helper()
	if got := n.points(); !slices.Equal(got, want) {
		n.t.Errorf("the restore points are %q, want %q", got, want)
	}
}

func (w *world) hasSnapshots(volume string, want ...string) {
	w.t.Helper()
	all, err := w.incus.Client(w.t).GetStoragePoolVolumeSnapshots(w.t.Context(), incustest.DefaultPool, volume)
	w.must(err)
	var got []string
	for _, one := range all {
		got = append(got, one.Name)
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("volume %s has the snapshots %q, want %q", volume, got, want)
	}
}

var keptAs = regexp.MustCompile(`kept as restore point (\S+-failed-[0-9-]+)\.`)

// keptPoint returns the restore point that an error names for the data of a failed version.
func keptPoint(t *testing.T, diagnostics []*tfprotov6.Diagnostic) string {
	t.Helper()
	match := keptAs.FindStringSubmatch(texts(diagnostics))
	if match == nil {
		t.Fatalf("no restore point is named in:\n%s", texts(diagnostics))
	}
	return match[1]
}

func TestRestorePointStaysWhileItsVersionRunsAgain(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.mustApply(n.set("TAG", "1.1.0"))
	n.appliesWithout(n.config, willPrune)
	n.hasPoints("shop-g1", "shop-g0")
	n.appliesWith(n.set("DB", "1.1.0"), willPrune, "deletes shop-g1 (")
	n.mustApply(n.set("DB", "1.1.0", "MODE", "b"))
	n.hasPoints("shop-g3", "shop-g2", "shop-g0")
	n.appliesWith(n.set("DB", "1.1.0", "MODE", "c"), willPrune, "deletes shop-g3 (")
	n.appliesWith(with(n.set("DB", "1.1.0", "MODE", "c"), "rollout", values{"keep_snapshots": 0}), willPrune, "shop-g4", "shop-g2", "shop-g0")
	n.hasPoints()
}

func TestDroppedVolumeLosesNoRestorePointThatThePlanHasNotNamed(t *testing.T) {
	t.Parallel()
	s := newKeeping(t)
	s.keeps("web 2-dropped volumes: ['other:/b']")
	s.mustApply(s.config)
	s.mustNot("destroy", s.destroy())
	for _, keys := range []string{"volumes: ['named:/a']", "volumes: ['named:/a'], environment: {MODE: b}"} {
		s.keeps("web 2-dropped " + keys)
		s.mustApply(s.config)
	}
	s.hasSnapshots("shop-named", "shop-g0")

	s.keeps("web 2-dropped volumes: ['other:/b']")
	s.appliesWithout(s.config, willPrune)
	s.hasSnapshots("shop-named", "shop-g0", "shop-g1")
}

func TestAppKeepsTheSameRestorePointsAsAStack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	version := func(version, mode string) values {
		return keeper(allowed, values{"image": "web/" + version, "environment": values{"MODE": mode}})
	}
	r.mustApply(version("1.0.0", "a"))
	r.mustApply(version("1.1.0", "a"))
	r.appliesWithout(version("1.0.0", "a"), willPrune)
	r.appliesWithout(version("1.0.0", "b"), willPrune)
	r.appliesWith(version("1.0.0", "c"), willPrune, "deletes web-g2-1.0.0 (")
	w.hasSnapshots("web-0-data", "web-g0-1.0.0", "web-g1-1.1.0", "web-g3-1.0.0")

	w.mustNot("destroy", r.destroy())
	r = w.app()
	r.mustApply(version("1.0.0", "a"))
	r.appliesWith(version("1.0.0", "b"), willPrune, "web-g0-1.0.0 (") // the update needs that name
}

func TestSlowClockPrunesNoNewRestorePoint(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	for n.mustApply(n.set("MODE", "b")); n.points()[0] != "shop-g2"; {
		before := n.points()[0]
		_ = n.clock.Sleep(t.Context(), -48*time.Hour)
		n.configure(values{}) // another computer, without cached lists
		n.appliesWith(n.set("MODE", before), willPrune, before)
		if points := n.points(); len(points) != 1 || points[0] == before {
			t.Fatalf("after %s, the restore points are %q", before, points)
		}
	}
}

func TestManyNightlyAppliesKeepFewRestorePoints(t *testing.T) {
	t.Parallel()
	n, most := runningNotes(t), 0
	tags := []string{"1.1.0", "1.1.0", "1.2.0-late", "1.0.0", "2.0.0-bad", "1.2.0-late", "1.0.0"}
	nights := 2 * len(tags)
	if sample.Thorough() {
		nights = 30
	}
	for night := range nights {
		n.apply(n.set("TAG", tags[night%len(tags)], "DB", []string{"1.0.0", "1.1.0"}[night/4%2], "MODE", fmt.Sprint(night)))
		most = max(most, len(n.points()))
	}
	// keep_snapshots, one for the same images, one for each service that runs a version again, and four failures
	if t.Logf("at most %d restore points; at the end: %s", most, n.points()); most > 1+1+2+4 {
		t.Error("that is too many")
	}
}

func TestRollbackKeepsWhatClientsHaveWritten(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"btrfs", "zfs"} {
		t.Run(driver, func(t *testing.T) {
			t.Parallel()
			n := newNotes(t, incustest.WithPool(incustest.DefaultPool, driver))
			n.mustApply(n.config)
			n.appends("shop-web", "/data/rows", "before")
			n.edit("data:/data,", "data:/data, new:/new,", "{data: ", "{new: , data: ")
			n.incus.FailNth(1, incustest.To("POST", "/1.0/storage-pools/default/volumes/custom/shop-db/snapshots"), http.StatusBadRequest, "no")
			if failed := n.apply(n.set("TAG", "1.1.0")); !hasError(failed) || keptAs.MatchString(texts(failed)) || n.volume("shop-new") != nil {
				t.Errorf("nothing has run, but something is kept:\n%s", texts(failed))
			}
			n.onCheck = func(string) bool {
				if n.open() {
					n.appends("shop-web", "/data/rows", " acknowledged")
					n.appends("shop-web", "/new/rows", "new")
					n.onCheck = nil
				}
				return true
			}
			point := keptPoint(t, n.apply(n.set("TAG", "1.2.0-late")))
			n.sees("shop-web", "/data/rows", "before")
			n.hasPoints(point)
			n.incus.OnExec = nil
			n.mustApply(with(n.set("TAG", "1.2.0-late"), "restore_point", point))
			n.sees("shop-web", "/data/rows", "before acknowledged")
			n.sees("shop-web", "/new/rows", "new")
		})
	}
}

func TestRollbackOfAnAppKeepsWhatClientsHaveWritten(t *testing.T) {
	t.Parallel()
	for _, driver := range []string{"btrfs", "zfs"} {
		for _, data := range []values{{"path": "/data"}, {"path": "/data", "existing": "mine"}, {"path": "/data", "size": "1GiB"}} {
			w := newWorld(t, incustest.WithPool(incustest.DefaultPool, driver))
			w.must(w.incus.Client(t).CreateStoragePoolVolume(t.Context(), incustest.DefaultPool, incus.StorageVolume{Name: "mine"}))
			r, config := w.app(), keeper(allowed, values{"volumes": values{"data": data}})
			if r.mustApply(config); data["size"] != nil { // another instance has this volume too, so it can't be exchanged
				disk := map[string]string{"type": "disk", "pool": incustest.DefaultPool, "source": "web-0-data", "path": "/data"}
				op, err := w.incus.Client(t).CreateInstance(t.Context(), incus.InstancesPost{
					Name: "backup", Source: incus.InstanceSource{Type: "none"},
					InstancePut: incus.InstancePut{Devices: map[string]map[string]string{"data": disk}},
				})
				w.must(err)
				w.must(op.Wait(t.Context()))
			}
			w.incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
				if i, _ := w.incus.Instance("web"); i.Config[app.KeyVersion] == "1.1.0" && i.Config[app.KeyPhase] == string(app.Active) {
					w.incus.Append("web", "/data/rows", "x")
					return incus.ExecResult{ExitCode: 1}, nil
				}
				return incus.ExecResult{}, nil
			}
			failed := r.apply(with(config, "image", "web/1.1.0"))
			says(t, failed, "Rolled back", badVersion)
			w.sees("web", "/data/rows", "")
			point := keptPoint(t, failed)
			if !slices.ContainsFunc(w.incus.Volumes(), func(v incus.StorageVolume) bool {
				return w.incus.VolumeFiles(incustest.DefaultPool, v.Name+"/"+point)["/rows"] != ""
			}) {
				t.Errorf("%s, %v: no snapshot %s has the rows", driver, data, point)
			}
		}
	}
}

func TestMissedCheckInTheSettleTimeIsRepeated(t *testing.T) {
	t.Parallel()
	n, misses := runningNotes(t), 2
	n.onCheck = func(string) bool {
		if n.open() {
			misses--
		}
		return !n.open() || misses < 0
	}
	if n.mustApply(n.set("TAG", "1.1.0")); misses >= 0 {
		t.Errorf("%d checks are still to miss", misses)
	}
}

func TestAddedServiceIsMonitoredAndKeepsItsRestorePoint(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.edit("  db:\n", "  extra:\n    image: registry.example.net/web:${EXTRA}\n    healthcheck: {test: [CMD, healthy]}\n  db:\n")
	failed := n.apply(n.set("EXTRA", "1.2.0-late"))
	says(t, failed, "Rolled back", "shop-extra became unhealthy after it began to serve")
	n.has("shop-db", "shop-web")
	n.mustApply(n.set("EXTRA", "1.0.0"))
	n.hasPoints("shop-g0", keptPoint(t, failed))
}

func TestSnapshotsAreTakenAgainIfAnInstanceHasRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := runningNotes(t)
		n.incus.Meanwhile(1, incustest.To("POST", "/1.0/storage-pools/default/volumes/custom/shop-db/snapshots"), func(ctx context.Context) bool {
			time.Sleep(time.Second)
			op, err := n.incus.Client(t).UpdateInstanceState(ctx, "shop-db", incus.InstanceStatePut{Action: "start"})
			n.must(err)
			n.must(op.Wait(ctx))
			n.appends("shop-db", "/db/rows", "half")
			return true
		})
		n.incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
			if content, _ := n.incus.Append(i.Name, "/db/rows", ""); content == "half" {
				n.appends(i.Name, "/db/rows", " and the rest")
			}
			return nil
		}
		n.mustApply(n.set("TAG", "1.1.0"))
		if got := n.incus.VolumeFiles(incustest.DefaultPool, "shop-db/shop-g0")["/rows"]; got != "half and the rest" {
			t.Errorf("the restore point has %q", got)
		}
	})
}

func TestApplyAfterAKillInTheSettleTimeChecksTheNewVersion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := runningNotes(t)
		n.configure(values{"lock_timeout": "2m"})
		n.appends("shop-web", "/data/rows", "before")
		state := n.state
		private := n.private
		late := n.set("TAG", "1.2.0-late")
		n.onCheck = func(string) bool {
			if n.open() {
				n.incus.Kill(1, func(incustest.Request) bool { return true }, false)
				n.onCheck = nil
			}
			return true
		}
		n.apply(late)
		n.state, n.private = state, private
		n.incus.Revive()
		n.appends("shop-web", "/data/rows", " and since")
		n.mustNot("refresh", n.refresh())
		says(t, n.apply(late), "Unhealthy after promotion", "the old instance shop-web-g0", `restore_point = "shop-g0"`)
		n.has("shop-db", "shop-web", "shop-web-g0")
		n.sees("shop-web", "/data/rows", "before and since")
		n.mustApply(with(n.config, "restore_point", "shop-g0"))
		n.has("shop-db", "shop-web")
		n.sees("shop-web", "/data/rows", "before")
	})
}

func TestStackThatHasReturnedDoesNotFollowItsTagBack(t *testing.T) {
	t.Parallel()
	n := newNotes(t)
	push := func(version string) {
		n.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Labels: map[string]string{"org.opencontainers.image.version": version}})
		n.configure(values{})
	}
	push("1.0.0")
	config := with(n.set("TAG", "latest"), "follow_tags", true)
	n.mustApply(config)
	push("1.1.0")
	for _, next := range []values{config, with(config, "restore_point", "shop-g0")} {
		n.mustNot("refresh", n.refresh())
		n.mustApply(next)
		n.mustBeSettled(next)
	}
	mentions(t, n.plan(with(config, "restore_point", "shop-g0")).diagnostics, "this build was rolled back")
	n.expect("services.web.version", "1.0.0")
	n.hasPoints("shop-g1", "shop-g0")
}

func TestAnotherProjectKeepsTheImageOfARestorePoint(t *testing.T) {
	t.Parallel()
	n := runningNotes(t)
	n.mustApply(n.set("TAG", "1.1.0", "DB", "1.1.0"))
	client := n.incus.Client(t)
	n.must(client.CreateProject(t.Context(), incus.Project{Name: "other", Config: map[string]string{"features.images": "false", "features.profiles": "false"}}))
	n.configure(values{"project": "other"})
	other := n.app()
	other.mustApply(values{"name": "same", "type": "generic-stateless", "image": "registry.example.net/web:1.0.0", "replicas": 1})
	fingerprint := at(other.state, "image_fingerprint")
	n.mustNot("destroy", other.destroy())
	if _, err := client.GetImage(t.Context(), fingerprint); err != nil {
		t.Errorf("the image of shop-g0: %v", err)
	}
}
