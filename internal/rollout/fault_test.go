package rollout_test

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// fault is a way in which the nth matching API call of a run fails.
type fault struct {
	name   string
	arm    func(s *incustest.Server, n int, calls incustest.Match)
	killed bool // the process ends without saving state
}

var (
	failsWithError = fault{"failed with an error", func(s *incustest.Server, n int, m incustest.Match) { s.FailNth(n, m, 500, "scripted error") }, false}
	losesRequest   = fault{"lost before the server received it", (*incustest.Server).LoseNth, false}
	losesResponse  = fault{"completed, but its response was lost", (*incustest.Server).FailAfterNth, false}
	killedBefore   = fault{"process killed before the call", func(s *incustest.Server, n int, m incustest.Match) { s.Kill(n, m, false) }, true}
	killedAfter    = fault{"process killed after the call", func(s *incustest.Server, n int, m incustest.Match) { s.Kill(n, m, true) }, true}
)

// faultTable combines each of the matching API calls of a run with each fault.
type faultTable struct {
	calls       incustest.Match
	faults      []fault
	usualStride int // see sample.Each
}

// scenario is a run that a test interrupts, followed by another apply. Afterwards the instances must match want.
type scenario struct {
	name    string
	prepare func(s *sim)
	run     func(s *sim) (inventory.App, error)
	again   func(s *sim, tracked bool) error // the next apply; tracked reports whether the App is in Terraform's state
	want    string                           // if empty: one instance of 1.0.0; a database is checked by again
}

func upgradeTo(version string) func(s *sim) (inventory.App, error) {
	return func(s *sim) (inventory.App, error) {
		result, err := s.Upgrade(version)
		return result.App, err
	}
}

// thenTo returns the apply after an interrupted run. It updates the App to a version.
func thenTo(version string) func(s *sim, _ bool) error {
	return func(s *sim, _ bool) error {
		_, err := s.Upgrade(version)
		return err
	}
}

// createAgain is the apply after a failed create. If the failed create was saved to state, the App is tainted, so Terraform
// destroys it first.
func createAgain(s *sim, tracked bool) error {
	if tracked {
		if _, err := s.DestroyApp(); err != nil {
			return err
		}
	}
	_, err := s.Create()
	return err
}

func destroyAll(s *sim) (inventory.App, error) {
	result, err := s.DestroyApp()
	return result.App, err
}

var scenarios = []scenario{
	{"create", func(*sim) {}, func(s *sim) (inventory.App, error) {
		result, err := s.Create()
		return result.App, err
	}, createAgain, rollouttest.SimOld},
	{"upgrade", (*sim).MustCreate, upgradeTo("1.1.0"), thenTo("1.1.0"), rollouttest.SimNew},
	{"failing upgrade, then back to the old version", (*sim).MustCreate, upgradeTo("2.0.0"), thenTo("1.0.0"), rollouttest.SimOld},
	{"destroy", (*sim).MustCreate, destroyAll, func(s *sim, _ bool) error { _, err := destroyAll(s); return err }, " → nothing"},
	{"upgrade with secrets", func(s *sim) {
		s.Desired.App.Secrets, s.Desired.App.SecretsVersion = map[string]string{"token": "1234"}, "1"
		s.MustCreate()
	}, upgradeTo("1.1.0"), thenTo("1.1.0"), rollouttest.SimNew},
}

// exclusiveScenarios returns scenarios of an App with a volume and a static address, and of instances with a fixed name. They
// also check the data on the volume.
func exclusiveScenarios() []scenario {
	var all []scenario
	for _, kind := range []struct {
		name     string
		prepare  func(s *sim)
		old, new string
	}{
		{"exclusive App", (*sim).Exclusive, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"},
		{"instance with a volume and a static address", (*sim).ExclusiveMachine, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"},
		{"instance without exclusive resources", (*sim).Machine, "web active 1.0.0 Running → nothing", "web active 1.1.0 Running → nothing"},
	} {
		ready := func(s *sim) {
			kind.prepare(s)
			s.MustCreate()
			s.Fill("precious")
		}
		destroyed := func(s *sim) {
			ready(s)
			s.Must(s.DestroyApp())
		}
		createBad := func(s *sim) (inventory.App, error) {
			result, err := s.Apply(s.Context(), rollouttest.ToCreate(s.To("2.0.0")))
			return result.App, err
		}
		all = append(all,
			scenario{kind.name + ", upgrade", ready, upgradeTo("1.1.0"), thenTo("1.1.0"), kind.new},
			scenario{kind.name + ", upgrade that the next apply reverses", ready, upgradeTo("1.1.0"), thenTo("1.0.0"), ""},
			scenario{kind.name + ", failing upgrade that damages the data, then the old version again", ready, upgradeTo("2.0.0"), thenTo("1.0.0"), kind.old},
			scenario{kind.name + ", create on existing data with a version that damages it, then with a good version", destroyed, createBad, createAgain, kind.old},
		)
	}
	return all
}

// TestEveryCallOfARecreateUpdateMayFail is TestEveryCallMayFail for the exclusive scenarios.
func TestEveryCallOfARecreateUpdateMayFail(t *testing.T) { everyCall(t, exclusiveScenarios()) }

// TestEveryCallMayFail injects each fault into each API call of a create, an update and a destroy, and then applies again. State
// must contain all instances, the App must converge, and the endpoint must always point to a running instance.
func TestEveryCallMayFail(t *testing.T) { everyCall(t, scenarios) }

// TestEveryCallMayFailWithDependentApps is TestEveryCallMayFail for an App that is the upstream of two proxies. A serving proxy
// must never use a stopped instance. At the end, each proxy must use all replicas.
func TestEveryCallMayFailWithDependentApps(t *testing.T) { everyCall(t, followedScenarios()) }

func everyCall(t *testing.T, scenarios []scenario, options ...incustest.Option) {
	t.Helper()
	faults := []fault{failsWithError, losesRequest, losesResponse, killedBefore, killedAfter}
	faultTable{calls: incustest.Any, faults: faults, usualStride: 97}.run(t, scenarios, options...)
}

func (table faultTable) run(t *testing.T, scenarios []scenario, options ...incustest.Option) {
	t.Helper()
	t.Parallel()
	for _, sc := range scenarios {
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { table.runOn(sc.prepared(t, options...), sc) })
		})
	}
}

func (table faultTable) runOn(s *sim, sc scenario) {
	rewind := s.Checkpoint()
	faults := table.faults
	failed := 0
	tried := sample.Each(s.T, table.usualStride, func(n int) bool { // n counts all combinations of a call and a fault
		rewind()
		return s.runWithFault(sc, table.calls, faults[n%len(faults)], 1+n/len(faults), &failed)
	})
	s.T.Logf("torture: faults=%d failed_applies=%d", tried, failed)

	// Any other kill leaves what one of these does.
	isSample := table.usualStride > 1 && slices.ContainsFunc(faults, func(f fault) bool { return f.killed })
	if isSample && sample.Torture() && !s.T.Failed() {
		rewind()
		s.afterEachWrite(1, func(write int) bool { return s.runWithFault(sc, incustest.Mutating, killedAfter, write, new(int)) })
	}
}

// prepared returns a simulator in which the run of the scenario is next.
func (sc scenario) prepared(t *testing.T, options ...incustest.Option) *sim {
	s := newSim(t, 2, options...)
	policy := &s.Desired.Rollout
	gate, settle := policy.MinHealthyTime, policy.SettleTime
	policy.MinHealthyTime, policy.SettleTime = 0, 0 // health checks would be most of its requests
	sc.prepare(s)
	policy.MinHealthyTime, policy.SettleTime = cmp.Or(policy.MinHealthyTime, gate), cmp.Or(policy.SettleTime, settle)
	return s
}

// runWithFault runs a scenario with a fault at API call n, and then the next apply. It returns false if the run makes fewer than
// n calls.
func (s *sim) runWithFault(sc scenario, calls incustest.Match, f fault, n int, failed *int) (reached bool) {
	t := s.T
	before := s.Server.Count(calls)
	prior := s.Names() // the instances in state
	f.arm(s.Server, n, calls)
	observed, err := sc.run(s)
	reached = s.Server.Count(calls)-before >= n
	if !reached {
		return false
	}
	if err != nil {
		*failed++
	}
	s.Server.Revive()
	where := fmt.Sprintf("%s, API call %d: %s (run ended with: %v)", sc.name, n, f.name, err)
	tracked := false
	if !f.killed {
		tracked = checkReported(t, where, s, observed, prior, err)
	}
	if err == nil && !strings.Contains(sc.name, "then") && sc.want != "" {
		s.Expect(where+", before the next apply", sc.want)
	}
	again := sc.again(s, tracked)
	if errors.Is(again, inventory.ErrExists) && f.killed && sc.name == "create" && s.Has() == sc.want {
		// The run was killed after its final API call, before its result was saved to state. The App is complete, and the error
		// tells the user to import it.
		again = nil
	}
	if again != nil {
		t.Errorf("%s: the next apply failed: %v", where, again)
	}
	if sc.want != "" {
		s.Expect(where+", after the next apply", sc.want)
	} else if got := s.Has(); s.Desired.App.Type != s.Database.Type().Name && (!strings.Contains(got, "active 1.0.0 Running") || strings.Contains(got, ";")) {
		t.Errorf("%s, after the next apply: %s, want one instance of the old version", where, got)
	}
	s.CheckData(where)
	s.CheckVolumes(where)
	s.CheckProxies(where)
	for _, b := range s.Violations {
		t.Errorf("%s: %s", where, b)
	}
	return true
}

// checkReported checks that the result of a failed run contains all instances on the server. It returns whether Terraform saves
// the App to state.
func checkReported(t *testing.T, where string, s *sim, o inventory.App, prior []string, err error) bool {
	var known []string
	if o.Empty() {
		known = prior // without an inventory, state is unchanged
	}
	for _, i := range o.Instances() {
		known = append(known, i.Name)
	}
	for _, name := range s.Names() {
		if err != nil && !slices.Contains(known, name) {
			t.Errorf("%s: instance %s is on the server, but not in the run's result (%v)", where, name, known)
		}
	}
	return !o.Empty()
}

func TestOldInstanceIsNotChangedBeforePromotionOfNewInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 2)
		s.MustCreate()
		before := s.Server.Count(incustest.Any)
		s.Must(s.Upgrade("1.1.0"))
		promoted := map[string]bool{}
		for _, r := range s.Server.Requests()[before:] {
			for _, replica := range []string{"0", "1"} {
				if r.Method == http.MethodPatch && strings.HasSuffix(r.Path, "/web-"+replica+"-g1") {
					promoted[replica] = true
				}
				if r.Mutating() && strings.Contains(r.Path, "/web-"+replica+"-g0") && !promoted[replica] {
					t.Errorf("%s %s was called before the new instance of replica %s was promoted", r.Method, r.Path, replica)
				}
			}
		}
		if !promoted["0"] || !promoted["1"] {
			t.Errorf("the promoted replicas are %v, want both", promoted)
		}
	})
}
