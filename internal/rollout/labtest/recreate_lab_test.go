//go:build lab

package labtest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/prometheus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// volumeBench is an engine on a real Incus server, in its own project, for one App with data on a volume.
type volumeBench struct {
	*rollout.Engine
	lab     *lab.Lab
	client  *incus.Client
	of      renderer.Renderer
	desired plan.Request
	url     string // URL of the App's endpoint
}

// newVolumeBench returns a volumeBench for an App with one replica, and imports the images.
func newVolumeBench(t *testing.T, of renderer.Renderer, a renderer.App, port int, images ...string) *volumeBench {
	t.Helper()
	l := lab.Attach(t)
	for _, alias := range images {
		l.Image(t, alias)
	}
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket(), Project: l.Project(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	types, err := renderer.NewRegistry(of)
	if err != nil {
		t.Fatal(err)
	}
	a.Name, a.Type, a.Replicas, a.Profiles = "web", of.Type().Name, 1, []string{"default"}
	listen := l.ForwardAddress(t)
	return &volumeBench{
		Engine: &rollout.Engine{Incus: client, Types: types, Look: &probe.Prober{Server: client}, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}},
		lab:    l, client: client, of: of, url: "http://" + listen + "/",
		desired: plan.Request{DesiredState: plan.DesiredState{
			App: a, Replicas: app.Replicas{Count: 1},
			Endpoint: &app.Endpoint{ListenAddress: listen, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: port}}},
			Rollout: plan.Policy{
				MinHealthyTime: 2 * time.Second, HealthyDeadline: 20 * time.Second, SettleTime: 2 * time.Second, AllowDowntime: true,
				Accepted: plan.Accepted{EarlyClients: true}, // a system image has no launcher that could hold back the clients of its endpoint
			},
			Health: plan.HealthChecks{Interval: 500 * time.Millisecond, Timeout: 2 * time.Second},
		}},
	}
}

// to creates the App from an image, or updates it to that image. After a success, the bench's desired state has that image.
func (p *volumeBench) to(t *testing.T, image, version string) (rollout.Result, error) {
	t.Helper()
	desired := p.desired
	desired.App.Image, desired.App.Version = image, version
	if problems := renderer.Check(p.of, desired.App); len(problems) > 0 {
		t.Fatal(problems)
	}
	request := desired
	request.Prior.New, request.Prior.Version = p.desired.App.Image == "", p.desired.App.Version
	result, err := p.Apply(t.Context(), request)
	if err == nil {
		p.desired = desired
	}
	return result, err
}

// succeeded returns a function that checks the outcome of a run. It ends the test if the run failed or its instances differ from want.
func (p *volumeBench) succeeded(t *testing.T, want string) func(rollout.Result, error) rollout.Result {
	return func(result rollout.Result, err error) rollout.Result {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if got := state(result.App); got != want {
			t.Fatalf("after the run: %s, want %s", got, want)
		}
		return result
	}
}

// rolledBack returns a function that checks the outcome of a run. It fails the test unless the health gate failed and the run was
// rolled back completely.
func (p *volumeBench) rolledBack(t *testing.T, want, cause string) func(rollout.Result, error) rollout.Result {
	return func(result rollout.Result, err error) rollout.Result {
		t.Helper()
		if !errors.Is(err, rollout.ErrRolledBack) || !failedGate(err, cause) {
			t.Errorf("want a rollback because of a health gate that failed with %q, got: %v", cause, err)
		}
		t.Logf("the run failed as expected: %v", err)
		if got := state(result.App); got != want {
			t.Errorf("after the failed run: %s, want %s", got, want)
		}
		snapshots, err := p.client.GetStoragePoolVolumeSnapshots(t.Context(), p.lab.Pool(), "web-0-data")
		other := func(one incus.StorageVolumeSnapshot) bool { return !strings.HasPrefix(one.Name, "web-failed-") }
		if err != nil || slices.ContainsFunc(snapshots, other) {
			t.Errorf("the remaining snapshots are %v (%v), want only those of failed versions", snapshots, err)
		}
		return result
	}
}

// ask sends a request to the endpoint and returns the response body. It retries a GET request for 2 seconds if the connection
// fails.
func (p *volumeBench) ask(t *testing.T, method, path, body string) string {
	t.Helper()
	client := http.Client{Timeout: 5 * time.Second}
	for tries := 0; ; tries++ {
		request, err := http.NewRequestWithContext(t.Context(), method, p.url+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		response, err := client.Do(request)
		if err != nil {
			if tries == 10 || method != http.MethodGet {
				t.Fatal(err)
			}
			time.Sleep(200 * time.Millisecond)
			continue
		}
		text, err := io.ReadAll(response.Body)
		_ = response.Body.Close()
		if err != nil || response.StatusCode >= 300 {
			t.Fatalf("%s %s: %s, %v: %s", method, path, response.Status, err, text)
		}
		return strings.TrimSpace(string(text))
	}
}

// impatient returns a client for an endpoint that may be down. A dial outlives its request, until CloseIdleConnections cancels it.
func impatient(limit time.Duration) *http.Client {
	return &http.Client{Timeout: limit, Transport: &http.Transport{DisableKeepAlives: true}}
}

// outage calls the function do, and returns the longest time in which the endpoint didn't respond with status 200.
func (p *volumeBench) outage(path string, do func()) time.Duration {
	client := impatient(250 * time.Millisecond)
	defer client.CloseIdleConnections()
	good := func() bool {
		response, err := client.Get(p.url + path)
		if err != nil {
			return false
		}
		_ = response.Body.Close()
		return response.StatusCode == http.StatusOK
	}
	done, longest := make(chan struct{}), make(chan time.Duration)
	go func() {
		last, gap := time.Now(), time.Duration(0)
		for {
			if good() {
				gap, last = max(gap, time.Since(last)), time.Now()
			}
			select {
			case <-done:
				longest <- max(gap, time.Since(last))
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	do()
	close(done)
	return <-longest
}

// writeRows writes rows through the endpoint while do() runs. It returns the numbers of confirmed and unconfirmed writes. An unconfirmed write
// may still have added its row.
func (p *volumeBench) writeRows(do func()) (written, unsure int) {
	client := impatient(time.Second)
	defer client.CloseIdleConnections()
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			response, err := client.Post(p.url+"rows", "text/plain", strings.NewReader("0"))
			if err == nil {
				_ = response.Body.Close()
			}
			if err == nil && response.StatusCode == http.StatusCreated {
				written++
			} else {
				unsure++
			}
			select {
			case <-done:
				return
			case <-time.After(20 * time.Millisecond):
			}
		}
	}()
	do()
	close(done)
	<-stopped
	return written, unsure
}

// checkDowntime logs the downtime that the engine reports and the downtime that a client saw. It fails the test if the run was
// not a recreate update with a downtime.
func (p *volumeBench) checkDowntime(t *testing.T, what string, result rollout.Result, seen time.Duration) {
	t.Helper()
	t.Logf("%s: reported downtime %s, downtime for a client %s", what, result.Downtime["0"].Round(time.Millisecond), seen.Round(time.Millisecond))
	if result.Plan.Strategy != plan.Recreate || result.Downtime["0"] <= 0 {
		t.Errorf("the strategy is %s with a downtime of %s, want recreate with a downtime", result.Plan.Strategy, result.Downtime["0"])
	}
}

// samples returns how many samples of the metric prometheus_build_info exist for the ten minutes before a time, by version.
func (p *volumeBench) samples(t *testing.T, at time.Time) map[string]int {
	t.Helper()
	query := url.Values{
		"query": {"sum by (version) (count_over_time(prometheus_build_info[10m]))"},
		"time":  {strconv.FormatFloat(float64(at.UnixMilli())/1000, 'f', 3, 64)},
	}
	var answer struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	if err := json.Unmarshal([]byte(p.ask(t, http.MethodGet, "api/v1/query?"+query.Encode(), "")), &answer); err != nil {
		t.Fatal(err)
	}
	counts := map[string]int{}
	for _, series := range answer.Data.Result {
		n, err := strconv.Atoi(series.Value[1].(string))
		if err != nil {
			t.Fatal(err)
		}
		version, _, _ := strings.Cut(series.Metric["version"], "+")
		counts[version] = n
	}
	return counts
}

// waitForSamples waits until a version has n samples, and returns a time at which it had them.
func (p *volumeBench) waitForSamples(t *testing.T, version string, n int) time.Time {
	t.Helper()
	var at time.Time
	waitFor(t, "samples of "+version, func() bool {
		at = time.Now()
		return p.samples(t, at)[version] >= n
	})
	// A scrape that is still running adds a sample with an earlier time. It is complete when a later sample exists.
	waitFor(t, "a later sample of "+version, func() bool { return p.samples(t, time.Now())[version] > p.samples(t, at)[version] })
	return at
}

func TestLabPrometheusIsRecreated(t *testing.T) {
	t.Parallel()
	r := prometheus.Renderer{}
	watching := func(more string) renderer.Params {
		params, problems := renderer.CheckParams(r.Type().Params, map[string]any{
			"config": "global:\n  scrape_interval: 500ms\n  scrape_timeout: 400ms\nscrape_configs:\n  - job_name: itself\n    static_configs: [{targets: [\"localhost:9090\"]}]\n" + more,
		})
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		return params
	}
	a := renderer.App{AppSpec: renderer.AppSpec{Params: watching(""), Volumes: []renderer.Volume{{Name: "data", Path: "/var/lib/prometheus", Size: "256MiB"}}}}
	p := newVolumeBench(t, r, a, 9090, "prometheus/bookworm", "prometheus/trixie", "prometheus/broken")
	p.succeeded(t, "web active 2.42.0 running")(p.to(t, "prometheus/bookworm", "2.42.0"))

	// A change of the configuration must not replace the instance.
	first := p.waitForSamples(t, "2.42.0", 3)
	p.desired.App.Params = watching("  - job_name: added\n    static_configs: [{targets: [\"localhost:9090\"]}]\n")
	result := p.succeeded(t, "web active 2.42.0 running")(p.to(t, "prometheus/bookworm", "2.42.0"))
	if config := p.ask(t, http.MethodGet, "api/v1/status/config", ""); result.Plan.Strategy != plan.InPlace || !strings.Contains(config, "job_name: added") {
		t.Errorf("the strategy is %s and the loaded configuration is %s, want in-place with the added job", result.Plan.Strategy, config)
	}
	valid := p.desired.App.Params
	p.desired.App.Params = watching("nonsense: 1\n")
	if _, err := p.to(t, "prometheus/bookworm", "2.42.0"); err == nil || !strings.Contains(err.Error(), "field nonsense not found") {
		t.Errorf("want an error about the invalid configuration, got: %v", err)
	}
	p.desired.App.Params = valid

	// An upgrade must keep the data.
	old := p.waitForSamples(t, "2.42.0", 10)
	before := p.samples(t, old)
	seen := p.outage("-/ready", func() {
		result = p.succeeded(t, "web active 2.53.3 running")(p.to(t, "prometheus/trixie", "2.53.3"))
	})
	p.checkDowntime(t, "2.42.0 → 2.53.3", result, seen)
	if after := p.samples(t, old); fmt.Sprint(after) != fmt.Sprint(before) || after["2.42.0"] < 10 {
		t.Errorf("samples by version changed from %v to %v", before, after)
	}
	if n := p.samples(t, first)["2.42.0"]; n < 3 {
		t.Errorf("only %d of the first samples remain, want 3", n)
	}

	// If a version damages the data and doesn't start, the instance and its data must be rolled back.
	recent := p.waitForSamples(t, "2.53.3", 5)
	before = p.samples(t, recent)
	p.desired.Rollout.HealthyDeadline = 8 * time.Second
	seen = p.outage("-/ready", func() {
		result = p.rolledBack(t, "web active 2.53.3 running", "connection refused")(p.to(t, "prometheus/broken", "3.0.0"))
	})
	p.checkDowntime(t, "2.53.3 → broken → 2.53.3", result, seen)
	after := p.samples(t, recent)
	t.Logf("samples by version: %v before, %v after", before, after)
	if fmt.Sprint(after) != fmt.Sprint(before) || after["2.42.0"] < 10 || after["2.53.3"] < 5 {
		t.Errorf("samples by version changed from %v to %v", before, after)
	}
	p.waitForSamples(t, "2.53.3", before["2.53.3"]+3) // Prometheus must continue to collect samples
}

func TestLabWebAppIsRecreatedAndMovedToOtherPools(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	pools := []string{l.Pool(), l.ExtraPool(t, "dir"), l.ExtraPool(t, "btrfs")}
	r := generic.WebApp{}
	params, problems := renderer.CheckParams(r.Type().Params, nil)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	a := renderer.App{AppSpec: renderer.AppSpec{Params: params, Volumes: []renderer.Volume{{Name: "data", Path: "/var/lib/app", Size: "64MiB"}}}}
	p := newVolumeBench(t, r, a, 8080, "notes/1.0.0", "notes/1.1.0", "notes/2.0.0-corrupt")
	p.succeeded(t, "web active 1.0.0 running")(p.to(t, "notes/1.0.0", "1.0.0"))

	const rows = 1000
	const sum = rows * (rows + 1) / 2
	begin := time.Now()
	for n := 1; n <= rows; n++ {
		p.ask(t, http.MethodPost, "rows", strconv.Itoa(n))
	}
	t.Logf("%d rows written in %s, each synced to disk before the next", rows, time.Since(begin).Round(time.Millisecond))
	holds := func(version string, count, unsure int) {
		t.Helper()
		if got := p.ask(t, http.MethodGet, "", ""); got != version {
			t.Errorf("the version is %s, want %s", got, version)
		}
		got, err := strconv.Atoi(p.ask(t, http.MethodGet, "count", ""))
		if err != nil || got < count || got > count+unsure {
			t.Errorf("the table has %d rows, want %d and at most %d unconfirmed ones (%v)", got, count, unsure, err)
		}
		if got := p.ask(t, http.MethodGet, "sum", ""); got != strconv.Itoa(sum) {
			t.Errorf("the sum of all rows is %s, want %d", got, sum)
		}
		t.Logf("version %s has %d rows, of which %d were confirmed", version, got, count)
	}
	holds("1.0.0", rows, 0)

	var result rollout.Result
	upgrade := func(run func()) (seen time.Duration, written, unsure int) {
		seen = p.outage("", func() { written, unsure = p.writeRows(run) })
		return seen, written, unsure
	}
	seen, written, unsure := upgrade(func() {
		result = p.succeeded(t, "web active 1.1.0 running")(p.to(t, "notes/1.1.0", "1.1.0"))
	})
	p.checkDowntime(t, "1.0.0 → 1.1.0", result, seen)
	holds("1.1.0", rows+written, unsure)

	// After the rollback from a version that damages the file, all confirmed rows must exist.
	p.desired.Rollout.HealthyDeadline = 8 * time.Second
	before := rows + written
	seen, written, more := upgrade(func() {
		result = p.rolledBack(t, "web active 1.1.0 running", status500)(p.to(t, "notes/2.0.0-corrupt", "2.0.0"))
	})
	p.checkDowntime(t, "1.1.0 → 2.0.0-corrupt → 1.1.0", result, seen)
	holds("1.1.0", before+written, unsure+more)

	// All confirmed rows must also survive a destroy, which keeps the volume, and a failed create with the damaging version.
	if _, err := p.Destroy(t.Context(), "web", inventory.App{}); err != nil {
		t.Fatal(err)
	}
	good := p.desired.App
	p.desired.App.Image = ""
	if result, err := p.to(t, "notes/2.0.0-corrupt", "2.0.0"); !failedGate(err, status500) || !result.App.Empty() {
		t.Errorf("the create ended with %v and left %s, want a failed health gate and no instance", err, state(result.App))
	}
	p.succeeded(t, "web active 1.1.0 running")(p.to(t, good.Image, good.Version))
	holds("1.1.0", before+written, unsure+more)

	p.desired.Rollout.HealthyDeadline = 20 * time.Second
	movesToOtherPools(t, p, pools)
}
