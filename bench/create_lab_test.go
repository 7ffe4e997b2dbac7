//go:build lab

package bench

import (
	"fmt"
	"testing"
	"time"
)

// createAndDestroy measures pairs of the configuration and of a floor with as many instances. It calls between while they exist.
func (r *rig) createAndDestroy(in section, what string, instances, atOnce int, create func() time.Duration, between func(pair int)) {
	idle := r.without(0)
	for pair := range pairs {
		var provider, floor [2]time.Duration
		inTurn(pair, func() {
			provider[0] = r.run(r.Apply).Took
			between(pair)
			provider[1] = r.run(r.Destroy).Took
		}, func() {
			floor[0] = idle.run(idle.Apply).Took + create()
			floor[1] = idle.run(idle.Apply).Took + r.floor(instances, atOnce, r.remove)
		})
		compare("create "+what, 0, provider[0], floor[0]).section = in
		compare("destroy "+what, 0, provider[1], floor[1]).section = in
	}
}

// comparePlans measures a plan without changes, beside a plan of as many empty resources and one list.
func (r *rig) comparePlans(what string, pair int, empty *rig) {
	var provider, floor time.Duration
	inTurn(pair, func() { provider = r.run(r.Plan).Took }, func() { floor = empty.run(empty.Plan).Took + r.floor(1, 1, r.list) })
	compare("plan "+what+" without changes", 0, provider, floor).section = manyApps
}

// BenchmarkReplicas creates and destroys one App.
func BenchmarkReplicas(b *testing.B) {
	r := newRig(b)
	for _, replicas := range []int{10, 50} {
		r.configure("replicas", replicas)
		creating := make(chan struct{}, replicasAtOnce)
		r.createAndDestroy(onlyPrinted, fmt.Sprint(replicas, " replicas"), replicas, replicasAtOnce, func() time.Duration {
			return r.floor(replicas, replicas, func(name string) error {
				creating <- struct{}{}
				err := r.launch(name, "web/1.0.0")
				if <-creating; err != nil {
					return err
				}
				return r.pass(name)
			})
		}, func(int) {})
	}
	megabytes, _ := r.usage(func() { // on its own, because it slows the provider down
		r.run(r.Apply)
		r.run(r.Destroy)
	})
	record("memory with 50 replicas", " MB", 60, megabytes)
}

// BenchmarkApps creates, plans and destroys 30 Apps with one replica each.
func BenchmarkApps(b *testing.B) {
	const apps = 30
	r := newRig(b)
	r.configure("count", apps)
	empty := r.without(apps)
	r.createAndDestroy(manyApps, "30 Apps", apps, appsAtOnce, func() time.Duration {
		return r.floor(apps, appsAtOnce, func(name string) error {
			if err := r.launch(name, "web/1.0.0"); err != nil {
				return err
			}
			return r.pass(name)
		})
	}, func(pair int) { r.comparePlans("30 Apps", pair, empty) })
}
