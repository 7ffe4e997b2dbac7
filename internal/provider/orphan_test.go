package provider_test

import (
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

var cache = Values{"volumes": Values{"cache": Values{"path": "/srv", "retain": false}}}

// A volume with retain = false is deleted with its App, even if the App's instances were deleted by hand.
func TestUnretainedVolumesAreDeletedWithoutInstances(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		instance string
		config   Values
		hold     func(w *World) *TestResource
	}{
		"App":     {"web", Counted(1, cache), (*World).App},
		"machine": {"nas", Nas(Probed, cache), (*World).Machine},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := NewWorld(t)
				r := one.hold(w)
				r.MustApply(one.config)
				w.Incus.Remove(one.instance)
				for range 2 {
					w.MustNot("refresh", r.Refresh())
				}
				if r.State.IsNull() {
					t.Fatalf("the resource was removed from state, but volume %s still exists", w.Incus.Volumes()[0].Name)
				}
				w.MustNot("destroy", r.Destroy())
				if left := w.Incus.Volumes(); len(left) > 0 {
					t.Errorf("volume %s still exists", left[0].Name)
				}
			})
		})
	}
}

func TestDeletedInstancesAreCreatedAgainWithTheirVolumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, deletedInstancesAreCreatedAgainWithTheirVolumes)
}

func deletedInstancesAreCreatedAgainWithTheirVolumes(t *testing.T) {
	w := NewWorld(t)
	r := w.App()
	config := Counted(1, cache)
	r.MustApply(config)
	w.Incus.Remove("web")
	w.MustNot("refresh", r.Refresh())
	r.Expect("instances.0.status", "missing")
	r.MustApply(config)
	r.MustBeSettled(config)
	if n := len(w.Incus.Volumes()); n != 1 {
		t.Errorf("the server has %d volumes, want only the existing volume", n)
	}
}

// An App without instances is removed from state, unless it still has a volume with retain = false.
func TestMissingAppIsRemovedFromState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, missingAppIsRemovedFromState)
}

func missingAppIsRemovedFromState(t *testing.T) {
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Counted(1, Values{"volumes": Values{"data": Values{"path": "/srv"}}}))
	w.Incus.Remove("web")
	w.MustNot("refresh", r.Refresh())
	if !r.State.IsNull() {
		t.Error("the App is still in state although only retained volumes exist")
	}
	w.Incus.RemoveVolume(incustest.DefaultPool, "web-0-data")
	r = w.App()
	r.MustApply(Counted(1, cache))
	w.Incus.Remove("web")
	w.Incus.RemoveVolume(incustest.DefaultPool, "web-0-cache")
	w.MustNot("refresh", r.Refresh())
	if !r.State.IsNull() {
		t.Error("the App is still in state although its instances and volumes are gone")
	}
}
