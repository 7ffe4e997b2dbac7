package provider_test

import (
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestStableNameKeepsNamesAndAddresses(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Web(StableName))
	before := w.MacOf("web-0") + w.MacOf("web-1")
	good := Web(StableName, Values{"image": "web/1.1.0"})
	r.Plan(good).Expect(t, "rollout_plan.strategy", "recreate")
	r.MustApply(good)
	Says(t, r.Apply(Web(StableName, Values{"image": "web/2.0.0-bad"})), "Rolled back", BadVersion)
	w.Has("web-0", "web-1")
	if after := w.MacOf("web-0") + w.MacOf("web-1"); after != before {
		t.Errorf("the MAC addresses changed from %s to %s", before, after)
	}
	r.MustBeSettled(good)
}

func TestStableNameCanBeTurnedOnAndOff(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r, one := w.App(), Values{"replicas": 1}
	r.MustApply(Web(one))
	r.MustApply(Web(one, Values{"stable_name": false}))
	w.Has("web-g0")
	r.MustApply(Web(one, StableName))
	w.Has("web")
	r.MustBeSettled(Web(one, StableName))
	r.Plan(Web(one)).Expect(t, "rollout_plan.strategy", "blue-green")
	r.MustApply(Web(one))
	w.Has("web-g2")
	r.MustBeSettled(Web(one))
}

func TestFailedUpdateToAStableNameIsRolledBack(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	r.MustApply(Counted(1))
	Says(t, r.Apply(Counted(1, StableName, Values{"image": "web/2.0.0-bad"})), "Rolled back", BadVersion)
	r.MustBeSettled(Counted(1))
	r.MustApply(Counted(1, StableName))
	w.Has("web")
}

func TestStableNameReplacesNoInstanceThatHasOne(t *testing.T) {
	t.Parallel()
	r := NewWorld(t).App()
	r.MustApply(Keeper())
	r.MustApply(Keeper(StableName))
	r.Expect("instances.0.generation", "0")
}

func TestUnknownStableNameLeavesTheInstancesUnknown(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	c := r.Plan(Web(Values{"stable_name": Later{}}))
	w.MustNot("plan", c.Diagnostics)
	if planned := Fields(c.Planned); planned["instances"].IsKnown() || planned["class"].IsKnown() {
		t.Errorf("the plan has %s and %s", planned["instances"], planned["class"])
	}
}

func TestClustersRefuseAStableName(t *testing.T) {
	t.Parallel()
	r := NewWorldUnconfigured(t).App()
	for _, kind := range []string{"etcd", "postgres"} {
		Says(t, r.Validate(Counted(3, StableName, Values{"type": kind})), "Stable name not supported", kind)
	}
}
