package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// ring returns an App with data that uses the next App of a → b → c → a.
func ring(name, version string) values {
	return stateful(name, version, map[string]string{"a": "b", "b": "c", "c": "a"}[name])
}

func TestCycleWithinOnePlanIsRefused(t *testing.T) {
	t.Parallel()
	for name, exist := range map[string]bool{"existing Apps": true, "new Apps": false} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			a := w.app()
			b := w.app()
			c := w.app()
			if exist {
				a.mustApply(stateful("a", "1.0.0"))
				b.mustApply(stateful("b", "1.0.0"))
				c.mustApply(stateful("c", "1.0.0"))
			}
			w.mustNot("plan of a", a.plan(ring("a", "1.0.0")).diagnostics)
			w.mustNot("plan of b", b.plan(ring("b", "1.0.0")).diagnostics)
			says(t, c.plan(ring("c", "1.0.0")).diagnostics, "Change refused", "c → a → b → c", "Remove one")
		})
	}
}

// Two applies of different states can still form a cycle, and earlier releases accepted one within an apply.
func TestExistingCycleBlocksNoChange(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	a := w.app()
	b := w.app()
	c := w.app()
	c.mustApply(stateful("c", "1.0.0"))
	b.mustApply(ring("b", "1.0.0"))
	a.mustApply(ring("a", "1.0.0"))
	w.edit("c", func(i *incus.Instance) { i.Config[app.KeyUses] = app.UsesTag(map[string]string{"a": "a"}) })

	update := a.plan(ring("a", "1.1.0"))
	w.mustNot("plan of an update", update.diagnostics)
	warns(t, update.diagnostics, "Upstreams form a cycle", "a → b → c → a")
	w.mustNot("update", a.carryOut(update))
	c.mustApply(ring("c", "1.1.0"))
	says(t, a.plan(stateful("a", "1.1.0", "b", "c")).diagnostics, "Change refused", "a → c → a")

	b.mustApply(stateful("b", "1.0.0"))
	if said := texts(a.plan(ring("a", "1.0.0")).diagnostics); strings.Contains(said, "cycle") {
		t.Errorf("the cycle is gone, but the plan says:\n%s", said)
	}
	for _, r := range []*testResource{a, b, c} {
		w.mustNot("destroy", r.destroy())
	}
	w.has()
}

// Proxies get each other's addresses with each rollout.
func TestCycleOfProxiesCanBeUpdatedAndRemoved(t *testing.T) {
	t.Parallel()
	w := newFollowedWorld(t)
	w.app().mustApply(web())
	using := func(name, other, version string) values {
		return proxy(values{"name": name, "image": "web/" + version, "upstreams": values{"backend": values{"app": "web"}, "cache": values{"app": other}}})
	}
	a, b := w.app(), w.app()
	b.mustApply(proxy(values{"name": "b"}))
	a.mustApply(using("a", "b", "1.0.0"))
	w.edit("b-g0", func(i *incus.Instance) { i.Config[app.KeyUses] = app.UsesTag(map[string]string{"cache": "a"}) })
	b.mustApply(using("b", "a", "1.0.0"))

	a.mustApply(using("a", "b", "1.1.0"))
	a.mustBeSettled(using("a", "b", "1.1.0"))
	b.mustBeSettled(using("b", "a", "1.0.0"))
	b.mustApply(proxy(values{"name": "b", "image": "web/1.1.0"}))
	a.mustBeSettled(using("a", "b", "1.1.0"))
	w.mustNot("destroy", b.destroy())
	w.mustNot("destroy", a.destroy())
}
