package provider_test

import (
	"strings"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// The image changes while all nodes are offline: state gets the new image, but no instance can be created. Once the nodes are back, new
// instances must use the new image.
func TestImageChangedWhileAllNodesAreOffline(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{AppType, MachineType} {
		t.Run(kind, func(t *testing.T) {
			w := newCluster(t)
			r := w.App()
			config := Counted(1)
			to := Counted(1, Values{"image": "web/1.1.0"})
			if kind == MachineType {
				r = w.Machine()
				config = Nas(Probed)
				to = Disposable(Nas(Probed, Values{"image": "web/1.1.0"}))
			}
			r.MustApply(config)
			old := At(r.State, "image_fingerprint")
			was, _ := w.Incus.Instance(w.Incus.Names()[0])
			w.Incus.OfflineMember(was.Location)
			w.MustNot("refresh", r.Refresh())
			if HasError(r.Apply(to)) {
				return // refusing the change is fine too
			}
			w.Incus.OnlineMember(was.Location)
			w.MustNot("refresh", r.Refresh())
			r.MustApply(to)
			now, _ := w.Incus.Instance(w.Incus.Names()[0])
			if got := now.Config["user.homelab-ops.image"]; got == old {
				t.Errorf("%s has the tag version = %s, but the image of 1.0.0 (%.12s); state: image %s, version %s, image_fingerprint %.12s", now.Name,
					now.Config["user.homelab-ops.version"], got, At(r.State, "image"), At(r.State, "version"), At(r.State, "image_fingerprint"))
			}
			r.MustBeSettled(to)
		})
	}
}

// The same apply may still create the image, so the plan only warns.
func TestPlanWarnsAboutAMissingImage(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, m := w.App(), w.Machine()
	r.MustApply(Web())
	for name, c := range map[string]Change{
		"new App":      w.App().Plan(Web(Values{"name": "other", "image": "web/9.9.9", "endpoint": nil})),
		"update":       r.Plan(Web(Values{"image": "web/9.9.9"})),
		"new instance": m.Plan(Nas(Values{"image": "web/9.9.9"})),
	} {
		w.MustNot(name, c.Diagnostics)
		if said := Texts(c.Diagnostics); !strings.Contains(said, `Image "web/9.9.9" does not exist`) {
			t.Errorf("%s: the plan doesn't warn that its image is missing:\n%s", name, said)
		}
	}
	if said := Texts(r.Plan(Web(Values{"image": "web/1.1.0"})).Diagnostics); strings.Contains(said, "does not exist") {
		t.Errorf("the plan warns about an image that exists:\n%s", said)
	}
}
