package provider_test

import (
	"context"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// exposed is a stack, an App or an instance with data, and without a published port. Clients write to its bad version, which passes no check.
type exposed struct {
	*testResource
	good, bad values
	instance  string
}

const rowsFile = "/data/rows"

// eachExposed runs a test for each resource, which has the row "before".
func eachExposed(t *testing.T, test func(*testing.T, exposed)) {
	t.Helper()
	for _, kind := range []string{stackType, appType, machineType} {
		for _, driver := range []string{"btrfs", "zfs"} {
			t.Run(kind+" on "+driver, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { test(t, newExposed(t, kind, driver)) })
			})
		}
	}
}

func newExposed(t *testing.T, kind, driver string) exposed {
	s := newShop(t, incustest.WithPool(incustest.DefaultPool, driver))
	s.compose("services: {web: {SERVICE, volumes: [data:/data], networks: [edge]}}\nvolumes: {data: }\nnetworks: {edge: {external: true}}")
	h := exposed{testResource: s.testResource, good: s.config, bad: s.tag("2.0.0-bad"), instance: "shop-web"}
	switch kind {
	case appType:
		h = exposed{testResource: s.app(), good: keeper(allowed, withData), instance: "web"}
		h.bad = with(h.good, "image", "web/2.0.0-bad")
	case machineType:
		h = exposed{testResource: s.machine(), good: nas(withData, probed), instance: "nas"}
		h.bad = with(h.good, "image", "web/2.0.0-bad")
	}
	h.incus.OnStart = func(incus.Instance) error { time.Sleep(time.Second); return nil }
	h.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := h.incus.Instance(c.Instance)
		if c.Command[0] != "healthy" || !strings.Contains(i.Config[app.KeyVersion], "bad") {
			return incus.ExecResult{}, nil
		}
		if content, _ := h.incus.Append(c.Instance, rowsFile, ""); content == "before" {
			h.incus.Append(c.Instance, rowsFile, " acknowledged")
		}
		return incus.ExecResult{ExitCode: 1}, nil
	}
	h.mustApply(h.good)
	h.appends(h.instance, rowsFile, "before")
	return h
}

// keeps reports whether a restore point has what clients have written to the bad version.
func (h exposed) keeps(point string) bool {
	return slices.ContainsFunc(h.incus.Volumes(), func(v incus.StorageVolume) bool {
		return h.incus.VolumeFiles(incustest.DefaultPool, v.Name+"/"+point)["/rows"] == "before acknowledged"
	})
}

// deleteKeptVolume deletes the volume in which the rollback of a move has kept the data of the failed version.
func (w *world) deleteKeptVolume(failed []*tfprotov6.Diagnostic) {
	w.t.Helper()
	spare := regexp.MustCompile(`of volume (\S+) in pool (\S+)\. Delete that volume`).FindStringSubmatch(texts(failed))
	if spare == nil {
		w.t.Fatalf("no volume has the data of the failed version:\n%s", texts(failed))
	}
	w.incus.RemoveVolume(spare[2], spare[1])
}

func TestRollbackKeepsTheDataOfAVersionThatWasNeverHealthy(t *testing.T) {
	t.Parallel()
	eachExposed(t, func(t *testing.T, h exposed) {
		point := keptPoint(t, h.apply(h.bad))
		h.sees(h.instance, rowsFile, "before")
		if !h.keeps(point) {
			t.Errorf("%s lacks the acknowledged row", point)
		}
	})
}

func TestFailedCreationKeepsWhatItHasWrittenToKeptVolumes(t *testing.T) {
	t.Parallel()
	eachExposed(t, func(t *testing.T, h exposed) {
		h.mustNot("destroy", h.destroy())
		point := keptPoint(t, h.apply(h.bad))
		h.mustApply(h.good)
		h.sees(h.instance, rowsFile, "before")
		if !h.keeps(point) {
			t.Errorf("%s lacks the acknowledged row", point)
		}
	})
}

func TestRollbackInAFullPoolNamesAWayWithoutACopy(t *testing.T) {
	t.Parallel()
	eachExposed(t, func(t *testing.T, h exposed) {
		keeping := func(r incustest.Request) bool {
			named := strings.Contains(string(r.Body), "-failed-") || strings.Contains(string(r.Body), "interrupted-")
			return named && r.Method == http.MethodPost && strings.HasSuffix(r.Path, "/snapshots")
		}
		h.incus.FailNth(0, keeping, http.StatusInternalServerError, "No space left on device")
		const advice = "rollout.keep_failed_data = false"
		says(t, h.apply(h.bad), "Rollback failed", "No space left on device", advice)
		h.mustNot("refresh", h.refresh())
		mentions(t, h.apply(h.good), "No space left on device", advice)

		discarding := with(h.good, "rollout", with(h.good["rollout"].(values), "keep_failed_data", false))
		h.mustNot("refresh", h.refresh())
		h.appliesWith(discarding, "A rollback keeps no copy")
		h.sees(h.instance, rowsFile, "before")
		h.mustBeSettled(discarding)

		failed := h.apply(with(h.bad, "rollout", discarding["rollout"]))
		says(t, failed, "Rolled back", badVersion)
		h.sees(h.instance, rowsFile, "before")
		if keptAs.MatchString(texts(failed)) {
			t.Errorf("a restore point is named:\n%s", texts(failed))
		}
	})
}

// The next apply completes the rollback, whose restore point makes the oldest one surplus.
func TestPlanAfterAKilledRollbackNamesTheRestorePointThatIsDeleted(t *testing.T) {
	t.Parallel()
	for step, inBody := range map[string]string{"noted": "served_name", "begun": `"name":"shop-failed-`, "taken": "restoring"} {
		t.Run("killed when the restore point is "+step, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				h := newExposed(t, stackType, "btrfs")
				var points []string
				for range 3 {
					points = append(points, keptPoint(t, h.apply(h.bad)))
					h.pass(time.Minute)
				}
				state, private := h.state, h.private
				h.incus.Kill(1, func(r incustest.Request) bool { return strings.Contains(string(r.Body), inBody) }, true)
				h.apply(h.bad)
				if !h.incus.Killed() {
					t.Fatal("the apply has ended by itself")
				}
				h.incus.Revive()
				h.state, h.private = state, private
				h.pass(time.Hour)
				time.Sleep(2 * time.Minute) // its locks expire

				h.mustNot("refresh", h.refresh())
				h.appliesWith(h.good, willPrune, "deletes "+points[0]+" (")
				if h.keeps(points[0]) || !h.keeps(points[1]) {
					t.Errorf("of %q, only the first must be deleted", points)
				}
			})
		})
	}
}
