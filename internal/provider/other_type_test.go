package provider_test

import (
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// The instances of an App were deleted outside Terraform, and another configuration has created a homelabops_instance with the name of the App. The
// App must not change that instance.
func TestAppIgnoresAnInstanceWithTheNameOfAReplica(t *testing.T) {
	t.Parallel()
	for doing, do := range map[string]func(r *TestResource){
		"destroy": func(r *TestResource) { r.Destroy() },
		"apply": func(r *TestResource) {
			if !HasError(r.Refresh()) && !r.State.IsNull() {
				r.Apply(Counted(1))
			}
		},
	} {
		t.Run(doing, func(t *testing.T) {
			w := NewWorld(t)
			r, other := w.App(), w.Machine()
			r.MustApply(Counted(1))
			w.Incus.Remove("web-g0")
			other.MustApply(Nas(Values{"name": "web"}))
			do(r)
			if _, there := w.Incus.Instance("web"); !there {
				t.Errorf("the other instance was deleted; the server has %v", w.Incus.Names())
			}
		})
	}
}

// The state has a homelabops_instance, but the server now has an App with its name.
func TestInstanceIgnoresAnAppWithItsName(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, other := w.Machine(), w.App()
	r.MustApply(Nas(Values{"name": "web"}))
	w.Incus.Remove("web")
	other.MustApply(Web())
	if !HasError(r.Refresh()) && !r.State.IsNull() {
		r.Apply(Nas(Values{"name": "web"}))
	}
	for _, name := range []string{"web-0-g0", "web-1-g0"} {
		if _, there := w.Incus.Instance(name); !there {
			t.Errorf("%s of the App was deleted; the server has %v", name, w.Incus.Names())
		}
	}
}
