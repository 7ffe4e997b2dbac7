package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// ending is a way to end a run's context during its nth API call.
type ending struct {
	name string
	slow time.Duration // duration of each server operation
	// arm returns a context that ends during Incus API call number n. d is how long an uninterrupted run takes to reach call n.
	arm  func(s *sim, ctx context.Context, n int, d time.Duration) (context.Context, context.CancelFunc)
	says string // text that the error must contain
}

// cancelledAt cancels the run during API call n. The server executes the call unless the client disconnects within a millisecond.
func cancelledAt(s *sim, ctx context.Context, n int, _ time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	s.Server.Meanwhile(n, incustest.Any, func(call context.Context) bool {
		cancel()
		time.Sleep(time.Millisecond)
		return call.Err() == nil
	})
	return ctx, cancel
}

// slowly is the duration of each operation on a slow server.
const slowly = 3 * time.Second

var endings = []ending{
	{"cancelled", 0, cancelledAt, "cancel"},
	{"cancelled during a slow operation", slowly, cancelledAt, "cancel"},
	{"timed out during a slow operation", slowly, func(_ *sim, ctx context.Context, _ int, d time.Duration) (context.Context, context.CancelFunc) {
		return context.WithTimeoutCause(ctx, d+time.Millisecond, fmt.Errorf("timeouts.update of %s exceeded: %w", d, context.DeadlineExceeded))
	}, "timeouts.update"},
}

// cancelPatience is the maximum time that a run may take to stop after its context has ended.
const cancelPatience = 90 * time.Second

func upgradeScenario(name string, prepare func(*sim), change func(*sim), want string) scenario {
	apply := func(s *sim) (inventory.App, error) {
		change(s)
		result, err := s.Upgrade("1.1.0")
		return result.App, err
	}
	return scenario{name, prepare, apply, func(s *sim, _ bool) error { _, err := apply(s); return err }, want}
}

func createScenario(name string, prepare func(*sim), want string) scenario {
	return scenario{name, prepare, scenarios[0].run, scenarios[0].again, want}
}

// reloadScenario updates the configuration with a reload, without replacing instances.
func reloadScenario() scenario {
	apply := func(s *sim) (inventory.App, error) {
		former := s.Desired
		s.Desired.App.Params = map[string]any{"config": "two"}
		if former.Prior.Config == nil {
			s.Desired.Prior.Config = &former.DesiredState
		}
		result, err := s.Upgrade("1.0.0")
		return result.App, err
	}
	return scenario{"in-place change", func(s *sim) {
		s.Desired.App.Type, s.Desired.App.Params = "reloadable", map[string]any{"config": "one"}
		s.MustCreate()
	}, apply, func(s *sim, _ bool) error { _, err := apply(s); return err }, rollouttest.SimOld}
}

// all returns the instances and the endpoint as one line, with the configuration that each instance has loaded.
func (s *sim) all() string {
	all := s.Has()
	for _, name := range s.Names() {
		if content, _, there := s.Server.File(name, "/etc/fake/fake.conf"); there && s.Desired.App.Type == "reloadable" {
			all += fmt.Sprintf("; %s loaded %s", name, content)
		}
	}
	return all
}

// TestRunMayBeCancelledDuringEachAPICall ends a run's context during each of its API calls. Afterwards each replica must be in its old or
// its new state, and replicas that can roll back must all be in the same state. The error must say what state the App is in and what to
// do next. The next apply must complete the change.
func TestRunMayBeCancelledDuringEachAPICall(t *testing.T) {
	t.Parallel()
	same := func(*sim) {}
	created := func(prepare func(*sim)) func(*sim) {
		return func(s *sim) {
			prepare(s)
			s.MustCreate()
			s.Fill("precious")
		}
	}
	scenarios := []scenario{
		scenarios[0],
		scenarios[3],
		upgradeScenario("upgrade", created(same), same, rollouttest.SimNew),
		upgradeScenario("upgrade with one more replica", created(same), func(s *sim) { s.Scaled(3) },
			"web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g0 active 1.1.0 Running → web-0-g1"),
		upgradeScenario("upgrade with one replica fewer", created(func(s *sim) { s.Scaled(3) }), func(s *sim) { s.Scaled(2) }, rollouttest.SimNew),
		upgradeScenario("recreate", created((*sim).Exclusive), same, "web active 1.1.0 Running → nothing"),
		upgradeScenario("recreate with a fixed name", created((*sim).ExclusiveMachine), same, "web active 1.1.0 Running → nothing"),
		createScenario("create an exclusive App", (*sim).Exclusive, "web active 1.0.0 Running → nothing"),
		createScenario("create a cluster", func(s *sim) { s.Clustered(3) }, clusterOld),
		reloadScenario(),
		upgradeScenario("upgrade with a fixed name", created((*sim).Machine), same, "web active 1.1.0 Running → nothing"),
		upgradeScenario("cluster", func(s *sim) {
			s.Clustered(3)
			s.MustCreate()
			s.Quorum.Guard = true
		}, same, clusterNew),
	}
	for i, sc := range scenarios {
		for j, e := range endings {
			if !sample.Torture() && (i+j+sample.Seed())%len(endings) != 0 {
				continue // without TORTURE, test one ending per scenario
			}
			t.Run(sc.name+"/"+e.name, func(t *testing.T) {
				t.Logf("SEED=%d repeats this ending", sample.Seed())
				t.Parallel()
				var calls []time.Duration
				var goal string
				synctest.Test(t, func(t *testing.T) { calls, goal = uninterrupted(t, sc, e) })
				rolledBack, finished, longest := 0, 0, time.Duration(0)
				sample.Each(t, 97, func(n int) bool {
					if n >= len(calls) {
						return false
					}
					synctest.Test(t, func(t *testing.T) {
						took, err := cancelAt(t, sc, e, n+1, calls[n], goal)
						longest = max(longest, took)
						if err != nil {
							rolledBack++
						} else {
							finished++
						}
					})
					return true
				})
				if !t.Failed() {
					t.Logf("%d runs were interrupted: %d failed, %d succeeded; the slowest ended %s after its interruption", rolledBack+finished, rolledBack, finished, longest)
				}
			})
		}
	}
}

func newEndedSim(t *testing.T, sc scenario, e ending) *sim {
	s := newSim(t, 2)
	sc.prepare(s)
	s.Desired.Rollout.HealthyDeadline = 2 * time.Minute
	s.Leases = s.NewLeases("ann@desk")
	if e.slow > 0 {
		s.Server.Slow(incustest.Any, e.slow)
	}
	return s
}

// uninterrupted runs a scenario to its end. It returns the time of each API call since the start of the run, and the final
// state.
func uninterrupted(t *testing.T, sc scenario, e ending) (calls []time.Duration, goal string) {
	s := newEndedSim(t, sc, e)
	before, begun := s.Server.Count(incustest.Any), time.Now()
	if _, err := sc.run(s); err != nil {
		t.Fatalf("%s failed without an interruption: %v", sc.name, err)
	}
	for _, r := range s.Server.Requests()[before:] {
		calls = append(calls, r.At.Sub(begun))
	}
	return calls, s.all()
}

// cancelAt runs a scenario and ends its context during Incus API call number n. It returns how long the run took to stop, and its error.
func cancelAt(t *testing.T, sc scenario, e ending, n int, d time.Duration, goal string) (took time.Duration, err error) {
	s := newEndedSim(t, sc, e)
	before := s.all()
	ctx, stop := e.arm(s, t.Context(), n, d)
	defer stop()
	ended := make(chan time.Time, 1)
	context.AfterFunc(ctx, func() { ended <- time.Now() })
	s.Ctx = ctx
	observed, err := sc.run(s)
	s.Ctx = nil
	select {
	case at := <-ended:
		took = time.Since(at)
	default:
	}
	time.Sleep(2 * time.Millisecond) // let the server finish its operations
	where := fmt.Sprintf("%s, call %d %s (run ended with: %v)", sc.name, n, e.name, err)
	if took > cancelPatience {
		t.Errorf("%s: the run took %s to stop, want at most %s", where, took, cancelPatience)
	}
	s.checkConsistent(where, sc, before, goal, err)
	if err != nil {
		s.checkError(where, e, err)
		if there := s.seen(observed); !observed.Empty() && there != s.tagged() {
			t.Errorf("%s: the run reports\n    %s\nbut the server has\n    %s", where, there, s.tagged())
		}
	}
	s.Server.Revive()
	if again := sc.again(s, !observed.Empty()); again != nil {
		t.Errorf("%s: the next apply failed: %v", where, again)
	}
	s.Expect(where+", after the next apply", sc.want)
	s.CheckData(where)
	for _, b := range s.Violations {
		t.Errorf("%s: %s", where, b)
	}
	return took, err
}

// checkConsistent checks that an interrupted run leaves no orphaned volume or endpoint, and each replica in its old or its new state.
func (s *sim) checkConsistent(where string, sc scenario, before, goal string, err error) {
	s.T.Helper()
	now := s.all()
	var used []string
	for _, i := range s.Server.Instances() {
		for _, device := range i.Devices {
			used = append(used, device["source"])
		}
	}
	for _, v := range s.Server.Volumes() {
		if !slices.Contains(used, v.Name) && sc.name != "destroy" {
			s.T.Errorf("%s: the unused volume %s still exists", where, v.Name)
		}
	}
	if _, there := s.Server.Forward(incustest.DefaultNetwork, rollouttest.Listen); there && s.tagged() == "" {
		s.T.Errorf("%s: the endpoint still exists without any instance", where)
	}
	switch {
	case err == nil:
		if now != goal {
			s.T.Errorf("%s: the run succeeded and left\n    %s\nwant\n    %s", where, now, goal)
		}
	case sc.name == "destroy": // a failed destroy may leave instances stopped or unchanged
		for part := range strings.SplitSeq(about(now, ""), "; ") {
			if !strings.Contains(before, strings.Replace(part, "Stopped", "Running", 1)) {
				s.T.Errorf("%s: got %s, want the instance deleted, stopped or unchanged", where, part)
			}
		}
	case sc.name == "cluster":
		for key := range 3 {
			replica := fmt.Sprintf("web-%d-", key)
			if got := about(now, replica); got != about(before, replica) && got != about(goal, replica) {
				s.T.Errorf("%s: replica %d is %q, want its old or its new state", where, key, got)
			}
		}
		if len(s.Quorum.Voters) != 3 || strings.Contains(s.Quorum.Has(), "learns") {
			s.T.Errorf("%s: the cluster members are %s, want three voters and no learner", where, s.Quorum.Has())
		}
	case now != before:
		s.T.Errorf("%s: the run failed and left\n    %s\nwant the old state\n    %s", where, now, before)
	}
}

// about filters the output of sim.all down to the instances whose names begin with prefix.
func about(line, prefix string) string {
	var all []string
	line, _, _ = strings.Cut(line, " → ")
	for part := range strings.SplitSeq(line, "; ") {
		if strings.HasPrefix(part, prefix) {
			all = append(all, part)
		}
	}
	return strings.Join(all, "; ")
}

func (s *sim) checkError(where string, e ending, err error) {
	s.T.Helper()
	var f *rollout.Failure
	switch {
	case !errors.As(err, &f):
		s.T.Errorf("%s: the error is not a *rollout.Failure", where)
	case errors.Is(err, rollout.ErrRollbackFailed):
		s.T.Errorf("%s: the rollback failed", where)
	case len(f.Now) == 0 || f.Advice == "" || !strings.Contains(err.Error(), e.says):
		s.T.Errorf("%s: the error lacks its cause, the current state (%q) or an instruction (%q)", where, f.Now, f.Advice)
	}
}

// seen returns the instances of an inventory as one line.
func (s *sim) seen(o inventory.App) string {
	var all []string
	for _, i := range o.Instances() {
		all = append(all, fmt.Sprintf("%s %s %s %t", i.Name, i.Tags.Phase, i.Tags.Version, i.Running()))
	}
	slices.Sort(all)
	return strings.Join(all, "; ")
}

// tagged returns a one-line summary of the instances that the engine finds on the server.
func (s *sim) tagged() string {
	o, err := s.Observe(s.T.Context(), s.Desired.App.Name, inventory.App{})
	must(s.T, err)
	return s.seen(o)
}
