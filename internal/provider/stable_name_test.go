package provider_test

import "testing"

var stableName = values{"stable_name": true}

func (w *world) macOf(name string) string {
	w.t.Helper()
	i, _ := w.incus.Instance(name)
	if i.Config["volatile.eth0.hwaddr"] == "" {
		w.t.Fatalf("%s has no MAC address; the server has %q", name, w.incus.Names())
	}
	return i.Config["volatile.eth0.hwaddr"]
}

func TestStableNameKeepsNamesAndAddresses(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	r.mustApply(web(stableName))
	before := w.macOf("web-0") + w.macOf("web-1")
	good := web(stableName, values{"image": "web/1.1.0"})
	r.plan(good).expect(t, "rollout_plan.strategy", "recreate")
	r.mustApply(good)
	says(t, r.apply(web(stableName, values{"image": "web/2.0.0-bad"})), "Rolled back", badVersion)
	w.has("web-0", "web-1")
	if after := w.macOf("web-0") + w.macOf("web-1"); after != before {
		t.Errorf("the MAC addresses changed from %s to %s", before, after)
	}
	r.mustBeSettled(good)
}

func TestStableNameCanBeTurnedOnAndOff(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r, one := w.app(), values{"replicas": 1}
	r.mustApply(web(one))
	r.mustApply(web(one, values{"stable_name": false}))
	w.has("web-g0")
	r.mustApply(web(one, stableName))
	w.has("web")
	r.mustBeSettled(web(one, stableName))
	r.plan(web(one)).expect(t, "rollout_plan.strategy", "blue-green")
	r.mustApply(web(one))
	w.has("web-g2")
	r.mustBeSettled(web(one))
}

func TestFailedUpdateToAStableNameIsRolledBack(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	r.mustApply(counted(1))
	says(t, r.apply(counted(1, stableName, values{"image": "web/2.0.0-bad"})), "Rolled back", badVersion)
	r.mustBeSettled(counted(1))
	r.mustApply(counted(1, stableName))
	w.has("web")
}

func TestStableNameReplacesNoInstanceThatHasOne(t *testing.T) {
	t.Parallel()
	r := newWorld(t).app()
	r.mustApply(keeper())
	r.mustApply(keeper(stableName))
	r.expect("instances.0.generation", "0")
}

func TestUnknownStableNameLeavesTheInstancesUnknown(t *testing.T) {
	t.Parallel()
	w, r := served(t)
	c := r.plan(web(values{"stable_name": later{}}))
	w.mustNot("plan", c.diagnostics)
	if planned := fields(c.planned); planned["instances"].IsKnown() || planned["class"].IsKnown() {
		t.Errorf("the plan has %s and %s", planned["instances"], planned["class"])
	}
}

func TestClustersRefuseAStableName(t *testing.T) {
	t.Parallel()
	r := newWorldUnconfigured(t).app()
	for _, kind := range []string{"etcd", "postgres"} {
		says(t, r.validate(counted(3, stableName, values{"type": kind})), "Stable name not supported", kind)
	}
}
