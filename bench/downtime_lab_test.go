//go:build lab

package bench

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
)

// restart stops instances in reverse order, takes a snapshot of their volumes, and calls started after the start of each. It returns a
// function that deletes the snapshots.
func (r *rig) restart(names []string, started func(name string) error) (cleanUp func()) {
	var mounts []inventory.Mount
	for _, name := range names {
		raw, _, err := r.client.GetInstance(r.b.Context(), name)
		r.must(err)
		for _, m := range inventory.MountsOf(raw.Devices) {
			mounts = append(mounts, m)
		}
	}
	for _, name := range slices.Backward(names) {
		r.must(r.setState(name, "stop"))
	}
	for _, m := range mounts {
		r.must(r.wait(r.client.CreateStoragePoolVolumeSnapshot(r.b.Context(), m.Pool, m.Volume, "floor")))
	}
	for _, name := range names {
		r.must(r.setState(name, "start"))
		r.must(started(name))
	}
	return func() {
		for _, m := range mounts {
			r.must(r.wait(r.client.DeleteStoragePoolVolumeSnapshot(r.b.Context(), m.Pool, m.Volume, "floor")))
		}
	}
}

// compareUpdates measures the downtime of updates, beside restart. The floor has gates, if clients wait for those of the provider.
func (r *rig) compareUpdates(what string, goal float64, url string, names []string, gated bool, configure func(pair int)) {
	up := func() bool { return answers(url) }
	started, last := func(string) error { return nil }, time.Duration(0)
	if gated {
		started, last = r.pass, gate // clients of the floor reach the last instance before its gate
	}
	for pair := range pairs {
		var provider, floor time.Duration
		var output string
		configure(pair)
		inTurn(pair, func() { provider = r.downtime(up, func() { output = r.run(r.Apply).Text }) }, func() {
			var cleanUp func()
			floor = last + r.downtime(up, func() { cleanUp = r.restart(names, started) })
			cleanUp()
		})
		compare("downtime of "+what, goal, provider, floor)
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
	r.compareUpdates("an App with data", 1.15, r.url("bench0"), []string{"bench0"}, false, func(pair int) { r.withData(pair, r.lab.Pool()) })
}

// stacks configures stacks of three services. The first publishes port 39000.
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
  variables = { TAG = %d, PORT = 39000 + count.index }
  rollout   = %s
}
`, count, tag, rollout())))
}

// BenchmarkStack updates all services of a stack. Each has a volume.
func BenchmarkStack(b *testing.B) {
	r := newRig(b)
	r.stacks(1, 1)
	r.run(r.Apply)
	url := fmt.Sprintf("http://%s:39000", r.lab.Record().Subnet.Gateway())
	r.compareUpdates("a stack of three", 1.2, url, []string{"shop0-db", "shop0-cache", "shop0-web"}, true, func(pair int) { r.stacks(1, 2-pair%2) })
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
