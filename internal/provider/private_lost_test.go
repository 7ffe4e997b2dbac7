package provider_test

import (
	"testing"
	"testing/synctest"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// If the provider is killed during an apply, the CLI keeps the attributes, but loses the private state. These tests simulate that loss.

func TestStandaloneModeWithoutPrivateState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, standaloneModeWithoutPrivateState)
}

func standaloneModeWithoutPrivateState(t *testing.T) {
	w := newCluster(t)
	r := w.App()
	config := Counted(1, Values{"deployment_mode": "standalone"})
	r.MustApply(config)
	r.Private = nil
	r.MustBeSettled(config)
	r.MustBeSettled(config) // private state exists again
}

// Without private state and refresh, the plan can't know the node of a new instance.
func TestNewNodeIsUnknownWithoutPrivateState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, newNodeIsUnknownWithoutPrivateState)
}

func newNodeIsUnknownWithoutPrivateState(t *testing.T) {
	w := newCluster(t)
	m := w.Machine()
	m.MustApply(Nas(Probed, Values{"node": "m3"}))
	m.Private = nil
	m.MustApply(Disposable(Nas(Probed, Values{"cluster_group": "web", "image": "web/1.1.0"})))
	i, _ := w.Incus.Instance("nas")
	m.Expect("location", i.Location)

	r := w.App()
	r.MustApply(Counted(1, Values{"deployment_mode": "standalone"}))
	r.Private = nil
	c := r.Plan(Counted(2, Values{"deployment_mode": "standalone"}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "instances.1.node", "?")
	c.Expect(t, "instances.1.status", "?")
	c.Expect(t, "deployment_mode", "standalone")
	w.MustNot("apply", r.CarryOut(c))
}

// On a standalone server, the plan is empty even without private state and refresh.
func TestStandaloneServerWithoutPrivateState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, standaloneServerWithoutPrivateState)
}

func standaloneServerWithoutPrivateState(t *testing.T) {
	_, r := served(t)
	r.Private = nil
	if c := r.Plan(Web()); !c.Empty(r) {
		t.Errorf("the plan without a refresh is not empty: %s", Texts(c.Diagnostics))
	}
	r.MustBeSettled(Web())
	r.Expect("deployment_mode", "standalone")
}

// Without private state and refresh, the plan keeps deployment_mode = "cluster".
func TestAppOfAClusterKeepsItsModeWithoutPrivateState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newCluster(t).App()
		r.MustApply(Counted(1, nil))
		r.Private = nil
		c := r.Plan(Counted(1, nil))
		r.MustNot("plan", c.Diagnostics)
		c.Expect(t, "deployment_mode", "cluster")
	})
}
