//go:build lab

package bench

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// restart stops an instance, takes a snapshot of its volume "data", and starts it. It returns a function that deletes the snapshot.
func (r *rig) restart(name string) (cleanUp func()) {
	raw, _, err := r.client.GetInstance(r.b.Context(), name)
	r.must(err)
	m := inventory.MountsOf(raw.Devices)["data"]
	r.must(r.setState(name, "stop"))
	r.must(r.wait(r.client.CreateStoragePoolVolumeSnapshot(r.b.Context(), m.Pool, m.Volume, "floor")))
	r.must(r.setState(name, "start"))
	return func() {
		r.must(r.wait(r.client.DeleteStoragePoolVolumeSnapshot(r.b.Context(), m.Pool, m.Volume, "floor")))
	}
}

// compareEstimate compares the estimate in the output of an apply with its downtime.
func (r *rig) compareEstimate(what, output string, downtime time.Duration) {
	if found := estimate.FindStringSubmatch(output); found != nil {
		planned, err := time.ParseDuration(found[1])
		r.must(err)
		compare("the plan's estimate for "+what+", beside its downtime", 0, planned, downtime)
	}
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
	url := r.url("bench0")
	up := func() bool { return answers(url) }
	for pair := range pairs {
		var (
			provider, floor time.Duration
			output          string
		)
		r.withData(pair, r.lab.Pool())
		inTurn(pair, func() { provider = r.downtime(up, func() { output = r.run(r.Apply).Text }) }, func() {
			var cleanUp func()
			floor = r.downtime(up, func() { cleanUp = r.restart("bench0") })
			cleanUp()
		})
		compare("downtime of an update of an App with a volume", 1.15, provider, floor).section = recreated
		r.compareEstimate("an App with data", output, provider)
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
		milliseconds := float64(result.First[version].Sub(checked).Milliseconds())
		record("time to switch traffic to a healthy new version, with no failed request", " ms", 0, milliseconds).section = switched
	}
	r.run(r.Destroy)
}
