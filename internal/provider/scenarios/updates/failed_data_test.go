package updates_test

import (
	"context"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// exposed is a stack, an App or an instance with data, and without a published port. Clients write to its bad version, which passes no check.
type exposed struct {
	*TestResource
	good, bad Values
	instance  string
}

const rowsFile = "/data/rows"

// eachExposed runs a test for each resource, which has the row "before".
func eachExposed(t *testing.T, test func(*testing.T, exposed)) {
	t.Helper()
	for _, kind := range []string{StackType, AppType, MachineType} {
		for _, driver := range []string{"btrfs", "zfs"} {
			t.Run(kind+" on "+driver, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { test(t, newExposed(t, kind, driver)) })
			})
		}
	}
}

func newExposed(t *testing.T, kind, driver string) exposed {
	s := NewShop(t, incustest.WithPool(incustest.DefaultPool, driver))
	s.Compose("services: {web: {SERVICE, volumes: [data:/data], networks: [edge]}}\nvolumes: {data: }\nnetworks: {edge: {external: true}}")
	h := exposed{TestResource: s.TestResource, good: s.Config, bad: s.Tag("2.0.0-bad"), instance: "shop-web"}
	switch kind {
	case AppType:
		h = exposed{TestResource: s.App(), good: Keeper(Allowed, WithData), instance: "web"}
		h.bad = With(h.good, "image", "web/2.0.0-bad")
	case MachineType:
		h = exposed{TestResource: s.Machine(), good: Disposable(Nas(WithData, Probed)), instance: "nas"}
		h.bad = With(h.good, "image", "web/2.0.0-bad")
	}
	h.Incus.OnStart = func(incus.Instance) error { time.Sleep(time.Second); return nil }
	h.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		i, _ := h.Incus.Instance(c.Instance)
		if c.Command[0] != "healthy" || !strings.Contains(i.Config[app.KeyVersion], "bad") {
			return incus.ExecResult{}, nil
		}
		if content, _ := h.Incus.Append(c.Instance, rowsFile, ""); content == "before" {
			h.Incus.Append(c.Instance, rowsFile, " acknowledged")
		}
		return incus.ExecResult{ExitCode: 1}, nil
	}
	h.MustApply(h.good)
	h.Appends(h.instance, rowsFile, "before")
	return h
}

// keeps reports whether a restore point has what clients have written to the bad version.
func (h exposed) keeps(point string) bool {
	return slices.ContainsFunc(h.Incus.Volumes(), func(v incus.StorageVolume) bool {
		return h.Incus.VolumeFiles(incustest.DefaultPool, v.Name+"/"+point)["/rows"] == "before acknowledged"
	})
}

func TestRollbackKeepsTheDataOfAVersionThatWasNeverHealthy(t *testing.T) {
	t.Parallel()
	eachExposed(t, func(t *testing.T, h exposed) {
		point := KeptPoint(t, h.Apply(h.bad))
		h.Sees(h.instance, rowsFile, "before")
		if !h.keeps(point) {
			t.Errorf("%s lacks the acknowledged row", point)
		}
	})
}

func TestRollbackBeforeTheFirstCheckKeepsTheDataOfANewVolume(t *testing.T) {
	t.Parallel()
	for name, readsFail := range map[string]bool{"at once": false, "in the next apply": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := NewShop(t)
				const oneVolume = "services: {web: {SERVICE, volumes: [data:/data]}}\nvolumes: {data: }"
				s.Compose(oneVolume)
				s.MustApply(s.Config)

				ctx, cancel := context.WithCancel(t.Context())
				interrupt := sync.OnceFunc(func() {
					cancel()
					if readsFail {
						s.Incus.FailNth(0, incustest.To(http.MethodGet, "/1.0/instances/**"), http.StatusInternalServerError, "disk I/O error")
					}
				})
				s.Incus.OnStart = func(incus.Instance) error { interrupt(); return nil }
				s.Incus.OnStop = func(i incus.Instance, _ incus.InstanceStatePut) error {
					s.Incus.Append(i.Name, "/uploads/rows", "acknowledged")
					return nil
				}
				s.Compose("services: {web: {SERVICE, volumes: [data:/data, uploads:/uploads]}}\nvolumes: {data: , uploads: }")
				said := s.CarryOutIn(ctx, s.Plan(s.Tag("1.1.0")))

				var snapshot string // empty for the volume itself
				if readsFail {
					Mentions(t, said, "the rollback could not begin", "disk I/O error")
					s.Incus.Revive()
					s.Compose(oneVolume)
					Mentions(t, s.Apply(s.Tag("1.0.0")), "Changed data kept", "shop-uploads")
				} else {
					snapshot = KeptPoint(t, said)
				}

				hasRow := func(v incus.StorageVolume) bool {
					return s.Incus.VolumeFiles(incustest.DefaultPool, path.Join(v.Name, snapshot))["/rows"] == "acknowledged"
				}
				if !slices.ContainsFunc(s.Incus.Volumes(), hasRow) {
					t.Error("the acknowledged row is lost")
				}
			})
		})
	}
}

func TestFailedCreationKeepsWhatItHasWrittenToKeptVolumes(t *testing.T) {
	t.Parallel()
	eachExposed(t, func(t *testing.T, h exposed) {
		h.MustNot("destroy", h.Destroy())
		point := KeptPoint(t, h.Apply(h.bad))
		h.MustApply(h.good)
		h.Sees(h.instance, rowsFile, "before")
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
		h.Incus.FailNth(0, keeping, http.StatusInternalServerError, "No space left on device")
		const advice = "rollout.keep_failed_data = false"
		Says(t, h.Apply(h.bad), "Rollback failed", "No space left on device", advice)
		h.MustNot("refresh", h.Refresh())
		Mentions(t, h.Apply(h.good), "No space left on device", advice)

		discarding := With(h.good, "rollout", With(h.good["rollout"].(Values), "keep_failed_data", false))
		h.MustNot("refresh", h.Refresh())
		h.AppliesWith(discarding, "A rollback keeps no copy")
		h.Sees(h.instance, rowsFile, "before")
		h.MustBeSettled(discarding)

		failed := h.Apply(With(h.bad, "rollout", discarding["rollout"]))
		Says(t, failed, "Rolled back", BadVersion)
		h.Sees(h.instance, rowsFile, "before")
		if KeptAs.MatchString(Texts(failed)) {
			t.Errorf("a restore point is named:\n%s", Texts(failed))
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
				h := newExposed(t, StackType, "btrfs")
				var points []string
				for range 3 {
					points = append(points, KeptPoint(t, h.Apply(h.bad)))
					h.Pass(time.Minute)
				}
				state, private := h.State, h.Private
				h.Incus.Kill(1, func(r incustest.Request) bool { return strings.Contains(string(r.Body), inBody) }, true)
				h.Apply(h.bad)
				if !h.Incus.Killed() {
					t.Fatal("the apply has ended by itself")
				}
				h.Incus.Revive()
				h.State, h.Private = state, private
				h.Pass(time.Hour)
				time.Sleep(2 * time.Minute) // its locks expire

				h.MustNot("refresh", h.Refresh())
				h.AppliesWith(h.good, WillPrune, "deletes "+points[0]+" (")
				if h.keeps(points[0]) || !h.keeps(points[1]) {
					t.Errorf("of %q, only the first must be deleted", points)
				}
			})
		})
	}
}
