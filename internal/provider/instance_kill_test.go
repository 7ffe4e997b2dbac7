package provider_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// TestInstanceConvergesAfterAKilledUpdate kills the provider during an update of an instance that keeps its name. Each case kills it after
// a different number of writes. The next apply uses the new or the old image. The result must be one instance with the configured name.
func TestInstanceConvergesAfterAKilledUpdate(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]killed{
		"blue-green": {(*World).Machine, "nas", Disposable(Nas(Probed))},
		"recreate": {(*World).Machine, "nas", Nas(Probed, Values{
			"rollout": Values{"allow_downtime": true, "early_clients": true, "discard": []any{"/"}},
			"network": incustest.DefaultNetwork, "static_ip": "10.99.0.20", "volumes": Values{"data": Values{"path": "/data"}},
		})},
		"App with a volume": {(*World).App, "web", Keeper(Allowed)},
	} {
		t.Run(name, func(t *testing.T) { AfterEachWrite(t, 13, one.running, one.converges) })
	}
}

// killed describes a resource whose update is interrupted by killing the provider.
type killed struct {
	hold     func(*World) *TestResource
	instance string
	config   Values
}

func (k killed) running(t *testing.T) *TestResource {
	r := k.hold(NewWorld(t))
	r.MustApply(k.config)
	return r
}

// converges kills the provider after the given number of writes. It returns true if the update needs fewer writes.
func (k killed) converges(r *TestResource, step int) (over bool) {
	t, w := r.T, r.World
	to := With(k.config, "image", "web/1.1.0")
	before, private := r.State, r.Private
	w.Incus.Kill(step, incustest.Mutating, true)
	if !HasError(r.Apply(to)) {
		return true
	}
	// If the CLI is killed too, state is unchanged. If only the provider is killed, the CLI keeps the attributes, but loses the private state.
	r.State, r.Private = before, private
	if step%3 == 0 {
		r.Private = nil
	}
	w.Incus.Revive()
	w.MustNot("refresh", r.Refresh())
	then := to
	if step%2 == 0 {
		then = k.config
	}
	w.MustNot("the next apply", r.Apply(then))
	r.MustBeSettled(then)
	w.Has(k.instance)
	if i, _ := w.Incus.Instance(k.instance); !i.Running() {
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
	w := NewWorld(t)
	w.Configure(Values{"lock_timeout": "2m"}) // the lock of the killed process has to expire
	w.CreateUnmanaged(unmanaged(incus.InstancePut{}))
	r := w.Machine()
	w.MustNot("import", r.ImportBy("nas", nil))
	w.MustNot("refresh", r.Refresh())
	before, to := r.State, Nas(Values{"description": "moved"})
	w.Incus.Kill(step, incustest.Mutating, true)
	if !HasError(r.Apply(to)) {
		return true
	}
	r.State, r.Private = before, nil
	w.Incus.Revive()
	said := r.Refresh()
	w.MustNot("refresh", said)
	if i, _ := w.Incus.Instance("nas"); i.Config["user.homelab-ops.app"] == "" {
		Warns(t, said, "no longer managed", "Import it")
		r = w.Machine()
		w.MustNot("import again", r.ImportBy("nas", nil))
	}
	r.MustApply(to)
	r.MustBeSettled(to)
	w.Has("nas")
	return false
}
