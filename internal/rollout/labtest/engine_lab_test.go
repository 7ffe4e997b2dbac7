//go:build lab

package labtest_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/generic"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
)

// bench is an engine on a real Incus server, with its own project.
type bench struct {
	*rollout.Engine
	lab     *lab.Lab
	client  *incus.Client
	desired plan.Request
	listen  string
}

func newBench(t *testing.T, l *lab.Lab, replicas int) *bench {
	t.Helper()
	for _, alias := range []string{"web/1.0.0", "web/1.1.0", "web/2.0.0-bad", "web/2.0.1-dead", "web/2.0.2-late"} {
		l.Image(t, alias)
	}
	client, err := incus.New(incus.Config{Address: "unix://" + l.Socket(), Project: l.Project(t)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	types, err := renderer.NewRegistry(generic.Stateless{})
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{lab: l, client: client, listen: l.ForwardAddress(t)}
	b.Engine = &rollout.Engine{Incus: client, Types: types, Look: &probe.Prober{Server: client}, Clock: retry.SystemClock{}, Locks: &rollout.Locks{}}
	b.desired = plan.Request{DesiredState: plan.DesiredState{
		App: renderer.App{AppSpec: renderer.AppSpec{
			Name: "web", Type: "generic-stateless", Image: "web/1.0.0", Version: "1.0.0", Replicas: replicas, Profiles: []string{"default"},
			Health: &renderer.Health{HTTP: &renderer.HTTPProbe{Port: 8080, Path: "/"}},
		}},
		Replicas: app.Replicas{Count: replicas},
		Endpoint: &app.Endpoint{ListenAddress: b.listen, Ports: []app.Port{{Protocol: "tcp", Listen: 80, Target: 8080}}},
		Rollout:  plan.Policy{MinHealthyTime: 2 * time.Second, HealthyDeadline: time.Minute, SettleTime: 2 * time.Second, DrainTimeout: 5 * time.Second},
		Health:   plan.HealthChecks{Interval: 500 * time.Millisecond, Timeout: 2 * time.Second},
	}}
	return b
}

func (b *bench) to(version string) plan.Request {
	w := b.desired
	w.App.Image, w.App.Version = "web/"+version, version
	return w
}

// shortenDeadline sets a short deadline for health checks, for versions that never become healthy.
func (b *bench) shortenDeadline() { b.desired.Rollout.HealthyDeadline = 8 * time.Second }

func (b *bench) create(t *testing.T) {
	t.Helper()
	if _, err := b.Apply(t.Context(), rollouttest.ToCreate(b.desired)); err != nil {
		t.Fatal(err)
	}
}

func (b *bench) upgrade(ctx context.Context, version string) (rollout.Result, error) {
	return b.Apply(ctx, rollouttest.ToUpdate(b.to(version)))
}

// state returns an inventory as one line: "web-0-g0 active 1.1.0 running; …".
func state(o inventory.App) string {
	var all []string
	for _, i := range o.Instances() {
		running := "stopped"
		if i.Running() {
			running = "running"
		}
		all = append(all, fmt.Sprintf("%s %s %s %s", i.Name, i.Tags.Phase, i.Tags.Version, running))
	}
	return strings.Join(all, "; ")
}

const (
	onOld = "web-0-g0 active 1.0.0 running; web-1-g0 active 1.0.0 running"
	onNew = "web-0-g1 active 1.1.0 running; web-1-g1 active 1.1.0 running"
)

// status500 is what a health check reports for the bad, late and corrupt images.
const status500 = "500 Internal Server Error"

// hasCause reports whether a failure names a cause. The list of earlier checks doesn't count: each start begins with refused connections.
func hasCause(failure, cause string) bool {
	latest, _, _ := strings.Cut(failure, "Last health checks")
	return strings.Contains(latest, cause)
}

// failedGate reports whether a health gate has failed with a cause.
func failedGate(err error, cause string) bool {
	return errors.Is(err, rollout.ErrGate) && hasCause(err.Error(), cause)
}

func TestSmokeUpgradeDropsNoRequest(t *testing.T) {
	t.Parallel()
	b := newBench(t, lab.Attach(t), 2)
	b.create(t)
	requests := load.Start(t.Context(), "http://"+b.listen+"/", 4)
	result, err := b.upgrade(t.Context(), "1.1.0")
	seen := requests.Stop()
	t.Logf("upgrade: %s", seen)
	if err != nil {
		t.Fatal(err)
	}
	if got := state(result.App); got != onNew {
		t.Errorf("after the upgrade: %s, want %s", got, onNew)
	}
	if seen.Failed > 0 || len(seen.Bodies) != 2 {
		t.Errorf("want no failed request, and responses from both versions: %s, responses %v", seen, seen.Bodies)
	}
}

func TestSmokeFailedUpgradeDropsNoRequest(t *testing.T) {
	t.Parallel()
	causes := map[string]string{"2.0.0-bad": status500, "2.0.1-dead": "connection refused", "2.0.2-late": status500}
	for version, kind := range map[string]error{"2.0.0-bad": rollout.ErrGate, "2.0.1-dead": rollout.ErrGate, "2.0.2-late": rollout.ErrSettle} {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			b := newBench(t, lab.Attach(t), 2)
			// The image 2.0.2-late is healthy for six seconds: long enough to be promoted, but shorter than the settle time.
			b.desired.Rollout.SettleTime = 8 * time.Second
			b.create(t)
			b.shortenDeadline()
			requests := load.Start(t.Context(), "http://"+b.listen+"/", 4)
			result, err := b.upgrade(t.Context(), version)
			seen := requests.Stop()
			t.Logf("failed upgrade: %s", seen)
			if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, kind) || !hasCause(err.Error(), causes[version]) {
				t.Errorf("want a rollback because of %q with %q, got: %v", kind, causes[version], err)
			}
			if got := state(result.App); got != onOld {
				t.Errorf("after the failed upgrade: %s, want %s", got, onOld)
			}
			// The image 2.0.2-late fails some requests after its promotion. The other images are never promoted.
			if errors.Is(kind, rollout.ErrGate) && (seen.Failed > 0 || len(seen.Bodies) != 1) {
				t.Errorf("want no failed request, and responses only from the old version: %s, responses %v", seen, seen.Bodies)
			}
		})
	}
}

func TestLabNextApplyContinuesAfterServerIsKilled(t *testing.T) {
	l := lab.AttachAlone(t)
	b := newBench(t, l, 2)
	b.create(t)
	b.desired.Rollout.MinHealthyTime = 4 * time.Second
	done := make(chan error, 1)
	go func() {
		_, err := b.upgrade(t.Context(), "1.1.0")
		done <- err
	}()
	waitFor(t, "the first candidate", func() bool {
		o, err := b.Observe(t.Context(), "web", inventory.App{})
		return err == nil && o.Replicas["0"] != nil && o.Replicas["0"].Candidate != nil && o.Replicas["0"].Candidate.Running()
	})
	if err := l.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Logf("the run during which the server was killed ended with: %v", <-done)
	result, err := b.upgrade(t.Context(), "1.1.0")
	if err != nil {
		t.Fatal(err)
	}
	if got := state(result.App); got != onNew {
		t.Errorf("after the next apply: %s, want %s", got, onNew)
	}
}

func TestLabCancelledUpgradeRollsBackOrCompletes(t *testing.T) {
	t.Parallel()
	b := newBench(t, lab.Attach(t), 2)
	b.create(t)
	// Each rollback leaves the App as the next case needs it.
	for _, tc := range []struct {
		name  string
		until func(o inventory.App) bool
		want  string
		err   error
	}{
		{
			"during the first health gate",
			func(o inventory.App) bool {
				return o.Replicas["0"].Candidate != nil && o.Replicas["0"].Candidate.Running()
			}, onOld, rollout.ErrRolledBack,
		},
		{
			"after the promotion of the first replica",
			func(o inventory.App) bool { return o.Replicas["0"].Active.Tags.Generation == 1 }, onOld, rollout.ErrRolledBack,
		},
		{
			"after the promotion of the second replica",
			func(o inventory.App) bool { return o.Replicas["1"].Active.Tags.Generation == 1 }, onNew, nil,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			requests := load.Start(t.Context(), "http://"+b.listen+"/", 2)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			type ended struct {
				result rollout.Result
				err    error
			}
			done := make(chan ended, 1)
			go func() {
				result, err := b.upgrade(ctx, "1.1.0")
				done <- ended{result, err}
			}()
			waitFor(t, tc.name, func() bool {
				o, err := b.Observe(t.Context(), "web", inventory.App{})
				return err == nil && tc.until(o)
			})
			cancel()
			end := <-done
			seen := requests.Stop()
			t.Logf("%s: %s", tc.name, seen)
			if !errors.Is(end.err, tc.err) {
				t.Errorf("the upgrade ended with %v, want %v", end.err, tc.err)
			}
			if end.err != nil && !errors.Is(end.err, context.Canceled) {
				t.Errorf("the cause of the rollback is not the cancellation: %v", end.err)
			}
			if got := state(end.result.App); got != tc.want {
				t.Errorf("after the cancelled run: %s, want %s", got, tc.want)
			}
			if seen.Failed > 0 {
				t.Errorf("want no failed request: %s", seen)
			}
		})
	}
}

// waitFor waits until the condition is met. It fails the test after 30 seconds.
func waitFor(t *testing.T, what string, is func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		if is() {
			return
		}
	}
	t.Fatalf("%s: not reached within 30 seconds", what)
}

func TestLabTwoAppsSwitchTheirEndpointsAtTheSameTime(t *testing.T) {
	t.Parallel()
	l := lab.Attach(t)
	b := newBench(t, l, 2)
	second := b.desired
	second.App.Name = "api"
	second.Endpoint = &app.Endpoint{ListenAddress: l.ForwardAddress(t), Ports: b.desired.Endpoint.Ports}
	apps := []plan.Request{b.desired, second}
	all := func(version string, fresh bool) {
		t.Helper()
		ended := make(chan error, len(apps))
		for _, w := range apps {
			go func() {
				w.App.Image, w.App.Version = "web/"+version, version
				_, err := b.Apply(t.Context(), rollouttest.ToApply(w, fresh))
				ended <- err
			}()
		}
		for range apps {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	}
	all("1.0.0", true)
	if t.Failed() {
		t.FailNow()
	}
	var loads []*load.Load
	for _, w := range apps {
		loads = append(loads, load.Start(t.Context(), "http://"+w.Endpoint.ListenAddress+"/", 2))
	}
	all("1.1.0", false)
	for n, w := range apps {
		seen := loads[n].Stop()
		t.Logf("%s: %s", w.App.Name, seen)
		if seen.Failed > 0 {
			t.Errorf("want no failed request: %s", seen)
		}
		o, err := b.Observe(t.Context(), w.App.Name, inventory.App{})
		if err != nil || len(o.Forwards) != 1 || o.Forwards[0].Target != o.Replicas["0"].Active.IPv4 {
			t.Errorf("%s has the endpoints %+v (%v), want one endpoint that points to the first replica", w.App.Name, o.Forwards, err)
		}
	}
}
