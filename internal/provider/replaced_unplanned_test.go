package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// TestFirstApplyAfterAnImportKeepsTheInstance sets the image by its fingerprint, and a default value explicitly. Neither may replace the instance.
func TestFirstApplyAfterAnImportKeepsTheInstance(t *testing.T) {
	t.Parallel()
	for name, written := range map[string]Values{"storage_pool": {"storage_pool": "default"}, "network": {"network": "incusbr0"}} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
			var image string
			for _, i := range w.Images() {
				if i.Aliases[0].Name == "web/1.0.0" {
					image = i.Fingerprint
				}
			}
			before, _ := w.Incus.Instance("nas")
			r := w.Machine()
			w.MustNot("import", r.ImportBy("nas", nil))
			r.MustApply(Nas(written, Probed, Values{"image": image}))
			if after, _ := w.Incus.Instance("nas"); before.Config["volatile.uuid"] != after.Config["volatile.uuid"] {
				t.Error("the instance was replaced")
			}
		})
	}
}

func TestAnInstanceIsNotReplacedIfThePlanKeepsIt(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.Machine()
	r.MustApply(Nas(Probed))
	before, _ := w.Incus.Instance("nas")
	c := r.Plan(Nas(Probed, Values{"network": "incusbr0"}))
	c.Expect(t, "rollout_plan.strategy", "in-place")
	w.Edit("nas", func(i *incus.Instance) {
		i.Devices["eth0"] = map[string]string{"type": "nic", "network": "incusbr0", "name": "eth0", "security.mac_filtering": "true"}
	})
	if said := Texts(r.CarryOut(c)); !strings.Contains(said, "would be replaced") {
		t.Errorf("the apply says %s", said)
	}
	if after, _ := w.Incus.Instance("nas"); before.Config["volatile.uuid"] != after.Config["volatile.uuid"] {
		t.Error("the instance was replaced")
	}
}
