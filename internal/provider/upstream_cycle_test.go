package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// ring returns an App with data that uses the next App of a → b → c → a.
func ring(name, version string) Values {
	return stateful(name, version, map[string]string{"a": "b", "b": "c", "c": "a"}[name])
}

func TestCycleWithinOnePlanIsRefused(t *testing.T) {
	t.Parallel()
	for name, exist := range map[string]bool{"existing Apps": true, "new Apps": false} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t)
			a := w.App()
			b := w.App()
			c := w.App()
			if exist {
				a.MustApply(stateful("a", "1.0.0"))
				b.MustApply(stateful("b", "1.0.0"))
				c.MustApply(stateful("c", "1.0.0"))
			}
			w.MustNot("plan of a", a.Plan(ring("a", "1.0.0")).Diagnostics)
			w.MustNot("plan of b", b.Plan(ring("b", "1.0.0")).Diagnostics)
			Says(t, c.Plan(ring("c", "1.0.0")).Diagnostics, "Change refused", "c → a → b → c", "Remove one")
		})
	}
}

// Two applies of different states can still form a cycle, and earlier releases accepted one within an apply.
func TestExistingCycleBlocksNoChange(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	a := w.App()
	b := w.App()
	c := w.App()
	c.MustApply(stateful("c", "1.0.0"))
	b.MustApply(ring("b", "1.0.0"))
	a.MustApply(ring("a", "1.0.0"))
	w.Edit("c", func(i *incus.Instance) { i.Config[app.KeyUses] = app.UsesTag(map[string]string{"a": "a"}) })

	update := a.Plan(ring("a", "1.1.0"))
	w.MustNot("plan of an update", update.Diagnostics)
	Warns(t, update.Diagnostics, "Upstreams form a cycle", "a → b → c → a")
	w.MustNot("update", a.CarryOut(update))
	c.MustApply(ring("c", "1.1.0"))
	Says(t, a.Plan(stateful("a", "1.1.0", "b", "c")).Diagnostics, "Change refused", "a → c → a")

	b.MustApply(stateful("b", "1.0.0"))
	if said := Texts(a.Plan(ring("a", "1.0.0")).Diagnostics); strings.Contains(said, "cycle") {
		t.Errorf("the cycle is gone, but the plan says:\n%s", said)
	}
	for _, r := range []*TestResource{a, b, c} {
		w.MustNot("destroy", r.Destroy())
	}
	w.Has()
}

// Proxies get each other's addresses with each rollout.
func TestCycleOfProxiesCanBeUpdatedAndRemoved(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.App().MustApply(Web())
	using := func(name, other, version string) Values {
		return proxy(Values{"name": name, "image": "web/" + version, "upstreams": Values{"backend": Values{"app": "web"}, "cache": Values{"app": other}}})
	}
	a, b := w.App(), w.App()
	b.MustApply(proxy(Values{"name": "b"}))
	a.MustApply(using("a", "b", "1.0.0"))
	w.Edit("b-g0", func(i *incus.Instance) { i.Config[app.KeyUses] = app.UsesTag(map[string]string{"cache": "a"}) })
	b.MustApply(using("b", "a", "1.0.0"))

	a.MustApply(using("a", "b", "1.1.0"))
	a.MustBeSettled(using("a", "b", "1.1.0"))
	b.MustBeSettled(using("b", "a", "1.0.0"))
	b.MustApply(proxy(Values{"name": "b", "image": "web/1.1.0"}))
	a.MustBeSettled(using("a", "b", "1.1.0"))
	w.MustNot("destroy", b.Destroy())
	w.MustNot("destroy", a.Destroy())
}
