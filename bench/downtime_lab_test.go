//go:build lab

package bench

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// restart stops instances in the reverse order of their stages, takes a snapshot of their volumes, and calls started after the start of each.
// The instances of a stage go at the same time. It returns a function that deletes the snapshots.
func (r *rig) restart(stages [][]string, started func(name string) error) (cleanUp func()) {
	mounts := map[string]map[string]inventory.Mount{}
	for _, name := range slices.Concat(stages...) {
		raw, _, err := r.client.GetInstance(r.b.Context(), name)
		r.must(err)
		mounts[name] = inventory.MountsOf(raw.Devices)
	}
	each := func(names []string, do func(name string) error) {
		var group errgroup.Group
		for _, name := range names {
			group.Go(func() error { return do(name) })
		}
		r.must(group.Wait())
	}
	eachVolume := func(call func(ctx context.Context, pool, volume, snapshot string) (incus.Operation, error)) {
		for _, own := range mounts {
			for _, m := range own {
				r.must(r.wait(call(r.b.Context(), m.Pool, m.Volume, "floor")))
			}
		}
	}
	for _, names := range slices.Backward(stages) {
		each(names, func(name string) error { return r.setState(name, "stop") })
	}
	eachVolume(r.client.CreateStoragePoolVolumeSnapshot)
	for _, names := range stages {
		each(names, func(name string) error { return errors.Join(r.setState(name, "start"), started(name)) })
	}
	return func() { eachVolume(r.client.DeleteStoragePoolVolumeSnapshot) }
}

// sequence is a floor of an update.
type sequence struct {
	what   string
	goal   float64
	stages [][]string
}

// compareUpdates measures the downtime of updates, beside restarts. They have gates if clients wait for those of the provider.
func (r *rig) compareUpdates(what, url string, gated bool, configure func(pair int), floors ...sequence) {
	up := func() bool { return answers(url) }
	started, last := func(string) error { return nil }, time.Duration(0)
	if gated {
		started, last = r.pass, gate // clients of the floor reach the last instance before its gate
	}
	for pair := range pairs {
		var (
			provider time.Duration
			took     []time.Duration
			output   string
		)
		configure(pair)
		inTurn(pair, func() { provider = r.downtime(up, func() { output = r.run(r.Apply).Text }) }, func() {
			for _, floor := range floors {
				var cleanUp func()
				took = append(took, last+r.downtime(up, func() { cleanUp = r.restart(floor.stages, started) }))
				cleanUp()
			}
		})
		for n, floor := range floors {
			compare("downtime of "+what+floor.what, floor.goal, provider, took[n])
		}
		if found := estimate.FindStringSubmatch(output); found != nil {
			planned, err := time.ParseDuration(found[1])
			r.must(err)
			compare("the plan's estimate for "+what+", beside its downtime", 0, planned, provider)
		}
	}
	r.run(r.Destroy)
}

var estimate = regexp.MustCompile(`will be down for about (\w+)`)

// withData configures an App with a volume. Each pair gets another image than the one before.
func (r *rig) withData(pair int, pool string) {
	r.configure("type", `"generic-stateful"`, "image", fmt.Sprintf(`"web/1.%d.0"`, (pair+1)%2),
		"volumes", fmt.Sprintf(`{ data = { path = "/data", pool = %q, retain = false } }`, pool))
}

// BenchmarkRecreate updates an App with data.
func BenchmarkRecreate(b *testing.B) {
	r := newRig(b)
	r.withData(-1, r.lab.Pool())
	r.run(r.Apply)
	r.compareUpdates("an App with data", r.url("bench0"), false, func(pair int) { r.withData(pair, r.lab.Pool()) }, sequence{"", 1.15, [][]string{{"bench0"}}})
}

// stacks configures stacks of three services. The first publishes port 29000, which is below the ports of outgoing connections.
func (r *rig) stacks(count, tag int) {
	r.must(r.Write("compose.yaml", `services:
  db: {image: "example/service:${TAG}", restart: always}
  cache: {image: "example/service:${TAG}", restart: always}
  web: {image: "example/service:${TAG}", restart: always, ports: ["${PORT}:8080"], depends_on: [db, cache]}
`))
	r.must(r.Write("main.tf", fmt.Sprintf(`resource "homelabops_stack" "shop" {
  count     = %d
  name      = "shop${count.index}"
  files     = ["compose.yaml"]
  variables = { TAG = %d, PORT = 29000 + count.index }
  rollout   = %s
}
`, count, tag, rollout())))
}

// BenchmarkStack updates all services of a stack. Each has a volume.
func BenchmarkStack(b *testing.B) {
	r := newRig(b)
	r.stacks(1, 1)
	r.run(r.Apply)
	url := fmt.Sprintf("http://%s:29000", r.lab.Record().Subnet.Gateway())
	r.compareUpdates("a stack of three", url, true, func(pair int) { r.stacks(1, 2-pair%2) },
		sequence{", beside one service after the other", 1.2, [][]string{{"shop0-db"}, {"shop0-cache"}, {"shop0-web"}}},
		sequence{", beside two of them at the same time", 0, [][]string{{"shop0-db", "shop0-cache"}, {"shop0-web"}}})
}

// BenchmarkPlanOfStacks plans 10 stacks.
func BenchmarkPlanOfStacks(b *testing.B) {
	r := newRig(b)
	r.stacks(10, 1)
	r.run(r.Apply)
	empty := r.without(10)
	for pair := range pairs {
		r.comparePlans("10 stacks of 3 services", pair, empty)
	}
	r.run(r.Destroy)
}

var promotion = regexp.MustCompile(`(?m)^(\S+) \[INFO\].* promote bench0-g`) // logged before the last health check

// BenchmarkSwitch measures the time from the last health check to the first answer of the new instance through the endpoint.
func BenchmarkSwitch(b *testing.B) {
	r := newRig(b)
	listen := r.lab.ForwardAddress(b)
	endpoint := fmt.Sprintf("{ listen_address = %q, ports = [{ listen = 80, target = 8080 }] }", listen)
	r.configure("endpoint", endpoint)
	r.run(r.Apply)
	r.Env = []string{"TF_LOG_PROVIDER=INFO"}
	for pair := range pairs {
		version := fmt.Sprintf("1.%d.0", (pair+1)%2)
		r.configure("endpoint", endpoint, "image", `"web/`+version+`"`, "rollout", rollout(`drain_timeout = "1s"`))
		requests := load.Start(b.Context(), "http://"+listen, 3)
		update := r.run(r.Apply)
		result, logged := requests.Stop(), promotion.FindStringSubmatch(update.Text)
		if result.Bodies[version] == 0 || result.Failed > 0 || logged == nil {
			b.Fatalf("%s, answers %v:\n%s", result, result.Bodies, update.Text)
		}
		checked, err := time.Parse("2006-01-02T15:04:05.000Z0700", logged[1])
		r.must(err)
		record("switch of an endpoint, without a failed request", " ms", 0, float64(result.First[version].Sub(checked).Milliseconds()))
	}
	r.run(r.Destroy)
}
