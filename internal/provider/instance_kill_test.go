package provider_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// TestInstanceConvergesAfterAKilledUpdate kills the provider during an update of an instance that keeps its name. Each case kills it after
// a different number of writes. The next apply uses the new or the old image. The result must be one instance with the configured name.
func TestInstanceConvergesAfterAKilledUpdate(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]killed{
		"blue-green": {(*world).machine, "nas", nas(probed)},
		"recreate": {(*world).machine, "nas", nas(probed, values{
			"rollout": values{"allow_downtime": true}, "network": incustest.DefaultNetwork, "static_ip": "10.99.0.20", "volumes": values{"data": values{"path": "/data"}},
		})},
		"App with a volume": {(*world).app, "web", keeper(allowed)},
	} {
		t.Run(name, func(t *testing.T) { afterEachWrite(t, 13, one.running, one.converges) })
	}
}

// killed describes a resource whose update is interrupted by killing the provider.
type killed struct {
	hold     func(*world) *testResource
	instance string
	config   values
}

func (k killed) running(t *testing.T) *testResource {
	r := k.hold(newWorld(t))
	r.mustApply(k.config)
	return r
}

// converges kills the provider after the given number of writes. It returns true if the update needs fewer writes.
func (k killed) converges(r *testResource, step int) (over bool) {
	t, w := r.t, r.world
	to := with(k.config, "image", "web/1.1.0")
	before, private := r.state, r.private
	w.incus.Kill(step, incustest.Mutating, true)
	if !hasError(r.apply(to)) {
		return true
	}
	// If the CLI is killed too, state is unchanged. If only the provider is killed, the CLI keeps the attributes, but loses the private state.
	r.state, r.private = before, private
	if step%3 == 0 {
		r.private = nil
	}
	w.incus.Revive()
	w.mustNot("refresh", r.refresh())
	then := to
	if step%2 == 0 {
		then = k.config
	}
	w.mustNot("the next apply", r.apply(then))
	r.mustBeSettled(then)
	w.has(k.instance)
	if i, _ := w.incus.Instance(k.instance); !i.Running() {
		t.Errorf("the instance is %s", i.Status)
	}
	return false
}

// TestImportedInstanceIsManagedAfterAKilledApply kills the provider during the first apply after an import. Each subtest kills it after a
// different number of writes. The CLI keeps running, but loses the private state.
func TestImportedInstanceIsManagedAfterAKilledApply(t *testing.T) {
	t.Parallel()
	for step, over := 1, false; !over; step++ {
		t.Run(fmt.Sprintf("step %d", step), func(t *testing.T) {
			over = true // ends the loop if the step fails
			synctest.Test(t, func(t *testing.T) { over = killedFirstApply(t, step) })
		})
	}
}

// killedFirstApply kills the provider after the given number of writes. It returns true if the apply needs fewer writes.
func killedFirstApply(t *testing.T, step int) (over bool) {
	w := newWorld(t)
	w.configure(values{"lock_timeout": "2m"}) // the lock of the killed process has to expire
	w.createUnmanaged(unmanaged(incus.InstancePut{}))
	r := w.machine()
	w.mustNot("import", r.importBy("nas", nil))
	w.mustNot("refresh", r.refresh())
	before, to := r.state, nas(values{"description": "moved"})
	w.incus.Kill(step, incustest.Mutating, true)
	if !hasError(r.apply(to)) {
		return true
	}
	r.state, r.private = before, nil
	w.incus.Revive()
	said := r.refresh()
	w.mustNot("refresh", said)
	if i, _ := w.incus.Instance("nas"); i.Config["user.homelab-ops.app"] == "" {
		warns(t, said, "no longer managed", "Import it")
		r = w.machine()
		w.mustNot("import again", r.importBy("nas", nil))
	}
	r.mustApply(to)
	r.mustBeSettled(to)
	w.has("nas")
	return false
}
