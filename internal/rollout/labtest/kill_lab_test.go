//go:build lab

package labtest_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/load"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// killTable kills a run's process at named points. The next run must repair the App. The tables in memory cover every API call.
type killTable struct {
	strategy string
	points   []killPoint
	sample   int // number of points that run, unless TORTURE is "all"
	open     func(t *testing.T) *testApp
}

// testApp is an App in its own project. A killTable updates it and kills the updating process.
type testApp struct {
	*bench // the bench's engine connects through the killer; its client connects directly
	killer *killer
	at     string // current version; empty if the App doesn't exist

	replicas int
	pools    []string // storage pools that may contain its volumes
	volumes  int      // expected number of volumes
	guarded  bool     // old instances must not be changed before new ones are promoted
	alone    bool     // two instances must not run at the same time
	loaded   bool     // send requests to the endpoint; all must succeed
	cause    string   // why the killed run rolls back; empty if it doesn't

	// next returns two operations: an apply or destroy that is killed, and the next apply or destroy.
	next func(t *testing.T, turn int) (killed, then work)
	// Optional checks that return the problems they find: checkKilled runs right after the kill, checkConverged after the second run.
	checkConverged, checkKilled func(t *testing.T) []string
}

// newTestApp returns the App of a bench, with an engine that connects to Incus through a killer.
func newTestApp(t *testing.T, b *bench, socket string, replicas int) *testApp {
	t.Helper()
	p := &testApp{bench: b, killer: newKiller(t, socket), replicas: replicas}
	client, err := incus.New(incus.Config{Address: "unix://" + p.killer.socket, Project: b.client.Project()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	if p.Engine, err = leasedEngine(client); err != nil {
		t.Fatal(err)
	}
	b.desired.Rollout.MinHealthyTime, b.desired.Rollout.SettleTime, b.desired.Rollout.DrainTimeout = 300*time.Millisecond, 300*time.Millisecond, time.Second
	b.desired.Health.Interval = 250 * time.Millisecond
	p.next = p.upgrade
	return p
}

func (p *testApp) make(t *testing.T) {
	t.Helper()
	if _, err := p.Apply(t.Context(), rollouttest.ToUpdateFrom(p.at, p.desired)); err != nil {
		t.Fatal(err)
	}
	p.at = p.desired.App.Version
}

// apply returns the work that updates the App to a version.
func (p *testApp) apply(t *testing.T, version string) work {
	t.Helper()
	return work{Desired: rollouttest.ToUpdateFrom(p.at, p.to(version))}
}

// outcome is the result of one kill.
type outcome struct {
	at    string // last log line of the killed process, and the API call after which it was killed
	now   string // the instances after the second run
	took  time.Duration
	sent  load.Result
	wrong struct{ converged, tracked, other []string }
}

// tally counts the outcomes of a killTable.
type tally struct {
	strategy                                    string
	kills, failed, unconverged, untracked, sent int
	requests                                    int // failed requests
}

// add counts one outcome and logs it.
func (a *tally) add(t *testing.T, o outcome) {
	t.Helper()
	where := a.strategy + ", killed at " + o.at
	t.Logf("%s → %s; %.1f s", where, cmp.Or(o.now, "nothing"), o.took.Seconds())
	if o.sent.Failed > 0 {
		o.wrong.other = append(o.wrong.other, o.sent.String())
	}
	faults := slices.Concat(o.wrong.converged, o.wrong.tracked, o.wrong.other)
	for _, fault := range faults {
		t.Errorf("%s: %s", where, fault)
	}
	a.kills++
	a.failed += min(len(faults), 1)
	a.unconverged += min(len(o.wrong.converged), 1)
	a.untracked += min(len(o.wrong.tracked), 1)
	a.sent, a.requests = a.sent+o.sent.Sent, a.requests+o.sent.Failed
}

// log writes the totals. `make torture` adds up the lines that begin with "torture:".
func (a *tally) log(t *testing.T) {
	t.Helper()
	requests := ""
	if a.sent > 0 {
		requests = fmt.Sprintf(", %d requests of %d failed", a.requests, a.sent)
	}
	t.Logf("%s: %d kills, %d not converged, %d untracked%s", a.strategy, a.kills, a.unconverged, a.untracked, requests)
	t.Logf("torture: strategy=%s kills=%d failed=%d", a.strategy, a.kills, a.failed)
}

func (k killTable) run(t *testing.T) {
	t.Helper()
	t.Parallel()
	all, p := tally{strategy: k.strategy}, k.open(t)
	for n, point := range sample.Of(t, k.sample, k.points) {
		o := p.killAt(t, n, point)
		if all.add(t, o); len(o.wrong.converged) > 0 {
			break
		}
	}
	all.log(t)
}

// killAt kills a run at one point, completes the next run, and checks the result. turn counts the kills of the App, from 0.
func (p *testApp) killAt(t *testing.T, turn int, point killPoint) (o outcome) {
	t.Helper()
	killed, then := p.next(t, turn)
	p.guard(t)
	requests, writers := p.load(t), p.watchWriters(t)
	line, call := p.killIn(t, killed, point, func(line string) { checkCause(t, line, p.cause) })
	o.at = strings.TrimSpace(fmt.Sprintf("%q %s", line, call))
	if p.checkKilled != nil {
		o.wrong.other = append(o.wrong.other, p.checkKilled(t)...)
	}
	began := time.Now()
	result, err := then.do(t.Context(), p.Engine)
	if then.Desired.Prior.New && errors.Is(err, inventory.ErrExists) {
		// The process was killed after it had created the App and before the result was in state. The error tells the user to
		// import the App.
		then.Desired.Prior.New = false
		result, err = then.do(t.Context(), p.Engine)
	}
	o.took, o.now = time.Since(began), state(result.App)
	o.wrong.other = slices.Concat(o.wrong.other, writers(), p.killer.earlyChanges())
	o.sent = requests()
	if o.wrong.converged = p.unconverged(t, result, err, then); len(o.wrong.converged) > 0 {
		return o
	}
	if p.at = then.Desired.App.Version; then.Destroy {
		p.at = ""
	}
	o.wrong.tracked = p.untracked(t, result.App)
	if p.checkConverged != nil && p.at != "" {
		o.wrong.other = append(o.wrong.other, p.checkConverged(t)...)
	}
	return o
}

// checkCause fails the test if a log line begins a rollback without naming the cause.
func checkCause(t *testing.T, line, cause string) {
	t.Helper()
	if strings.HasPrefix(line, "roll back: could not") && !hasCause(line, cause) {
		t.Errorf("want a rollback because of %q, got: %s", cause, line)
	}
}

// load sends requests to the App's endpoint until end is called.
func (p *testApp) load(t *testing.T) (end func() load.Result) {
	t.Helper()
	if !p.loaded {
		return func() load.Result { return load.Result{} }
	}
	return load.Start(t.Context(), "http://"+p.listen+"/", 2).Stop
}

// guard makes the killer report each call that changes a current instance before its replacement is promoted.
func (p *testApp) guard(t *testing.T) {
	t.Helper()
	blue := map[string]bool{}
	if !p.guarded {
		p.killer.guard(blue)
		return
	}
	o, err := p.Observe(t.Context(), p.desired.App.Name, inventory.App{})
	if err != nil {
		t.Fatal(err)
	}
	for _, i := range o.Instances() {
		blue[i.Name] = true
	}
	p.killer.guard(blue)
}

// unconverged returns how the App differs from its desired state. It also returns a fault if another apply would change
// something.
func (p *testApp) unconverged(t *testing.T, result rollout.Result, err error, done work) []string {
	t.Helper()
	if err != nil {
		return []string{fmt.Sprintf("the next run failed: %v", err)}
	}
	var faults []string
	want := p.replicas
	if done.Destroy {
		want = 0
	}
	instances := result.App.Instances()
	right := len(instances) == want
	for _, i := range instances {
		right = right && i.Running() && i.Tags.Phase == app.Active && i.Tags.Version == done.Desired.App.Version
	}
	if !right {
		faults = append(faults, fmt.Sprintf("want %d instances of version %s, got %s", want, done.Desired.App.Version, state(result.App)))
	}
	if done.Destroy {
		return faults
	}
	done.Desired.Prior.New = false
	done.Desired.Prior.Version = done.Desired.App.Version
	done.Desired.Prior.Node = done.Desired.Node
	again, err := p.Apply(t.Context(), done.Desired)
	if err != nil || !again.Plan.Empty() {
		faults = append(faults, fmt.Sprintf("the plan of another apply is %v (%v), want none", again.Plan.Describe(), err))
	}
	return faults
}

// untracked returns the App's resources on the server that are missing in the run's result.
func (p *testApp) untracked(t *testing.T, o inventory.App) []string {
	t.Helper()
	list, err := p.client.GetInstances(t.Context(), incus.InstancesFilter{})
	if err != nil {
		t.Fatal(err)
	}
	var faults, known []string
	for _, i := range o.Instances() {
		known = append(known, i.Name)
	}
	for _, i := range list {
		if tags, ours, _ := app.ParseTags(i.Config); ours && tags.App == p.desired.App.Name && !slices.Contains(known, i.Name) {
			faults = append(faults, fmt.Sprintf("instance %s is on the server, but not in the run's result (%v)", i.Name, known))
		}
	}
	want := p.volumes
	if p.at == "" {
		want = 0
	}
	if volumes := volumesIn(t, p.client, p.pools...); len(volumes) != want {
		faults = append(faults, fmt.Sprintf("the volumes are %v, want %d", volumes, want))
	}
	if p.at == "" && p.desired.Endpoint != nil && p.lab != nil {
		forwards, err := p.client.GetNetworkForwards(t.Context(), p.lab.Network())
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range forwards {
			if f.ListenAddress == p.listen {
				faults = append(faults, "the endpoint still exists")
			}
		}
	}
	return faults
}

// watchWriters checks that two instances never run at the same time. end stops the check and returns the faults.
func (p *testApp) watchWriters(t *testing.T) (end func() []string) {
	t.Helper()
	if !p.alone {
		return func() []string { return nil }
	}
	done, found := make(chan struct{}), make(chan []string, 1)
	go func() {
		var faults []string
		for {
			list, err := p.client.GetInstances(t.Context(), incus.InstancesFilter{})
			var running []string
			for _, i := range list {
				if i.Running() {
					running = append(running, i.Name)
				}
			}
			if err == nil && len(running) > 1 && len(faults) == 0 {
				faults = append(faults, "running at the same time: "+strings.Join(running, " and "))
			}
			select {
			case <-done:
				found <- faults
				return
			case <-t.Context().Done():
				return
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	return func() []string {
		close(done)
		return <-found
	}
}

// upgrade returns an update to version 1.1.0, or back to 1.0.0. The killed run and the next run are the same.
func (p *testApp) upgrade(t *testing.T, _ int) (killed, then work) {
	w := p.apply(t, other(p.at))
	return w, w
}

// other returns 1.1.0 for 1.0.0, and 1.0.0 for everything else.
func other(version string) string {
	if version == "1.0.0" {
		return "1.1.0"
	}
	return "1.0.0"
}
