package postgres

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestPreflightRefusesUnsafeSteps(t *testing.T) {
	cases := map[string]struct {
		step   renderer.ClusterStep
		change func(f *fakeCluster, c *renderer.Cluster)
		words  string // empty for safe
		atOnce bool   // fails without waiting
	}{
		"healthy cluster": {step: renderer.StepReplace},
		"paused": {renderer.StepReplace, func(f *fakeCluster, _ *renderer.Cluster) { f.extra["pause"] = true },
			"the cluster is paused", true},
		"scheduled switchover": {renderer.StepReplace, func(f *fakeCluster, _ *renderer.Cluster) {
			f.extra["scheduled_switchover"] = object{"at": "2030-01-01T00:00:00+00:00", "from": "db-0-g0"}
		}, "a switchover from db-0-g0 to any standby is scheduled", true},
		"no leader": {renderer.StepAdd, func(f *fakeCluster, _ *renderer.Cluster) { f.leader = "" }, "the cluster has no leader", false},
		"another member lags": {renderer.StepReplace, func(f *fakeCluster, _ *renderer.Cluster) { f.server("db-2-g0").replayed = 0 },
			"only 2 of 3 instances are healthy, but all must be: db-2-g0 is 1000 bytes behind", false},
		"replaced member lags": {renderer.StepReplace, func(f *fakeCluster, c *renderer.Cluster) { f.server("db-1-g0").replayed = 0 }, "", false},
		"another member is on another timeline": {renderer.StepAdd, func(f *fakeCluster, _ *renderer.Cluster) { f.server("db-2-g0").timeline = 2 },
			"2 of 3 instances are healthy", false},
		"another member is not running": {renderer.StepReplace, func(f *fakeCluster, c *renderer.Cluster) {
			f.server("db-2-g0").state, c.Peers[2].Running = "stopped", false
		}, "db-2-g0 is not running", false},
		"repair with another dead member": {renderer.StepRepair, func(f *fakeCluster, c *renderer.Cluster) {
			f.server("db-2-g0").state, c.Peers[2].Running = "stopped", false
		}, "", false},
		"no synchronous standby": {renderer.StepReplace, func(f *fakeCluster, _ *renderer.Cluster) { f.server("db-1-g0").sync = false },
			"no standby is synchronous", false},
		"candidate has not joined": {renderer.StepReplace, func(f *fakeCluster, c *renderer.Cluster) {
			c.Peers = append(c.Peers, renderer.Peer{Target: renderer.Target{Instance: "db-1-g1"}, Replica: "1", Generation: 1})
		}, "", false},
		"instance is not in the cluster": {renderer.StepReplace, func(f *fakeCluster, _ *renderer.Cluster) { f.server("db-2-g0").state = "" },
			"the members in Patroni (2) don't match the App's instances (3): running instances that Patroni does not list: db-2-g0", false},
		"member without instance": {renderer.StepAdd, func(f *fakeCluster, c *renderer.Cluster) { c.Peers = c.Peers[:2] },
			"members that are not part of the App: db-2-g0 (streaming)", false},
		"member was stopped and deleted": {renderer.StepAdd, func(f *fakeCluster, c *renderer.Cluster) {
			f.server("db-2-g0").state, c.Peers = "stopped", c.Peers[:2]
		}, "", false},
		"remove the only copy": {renderer.StepRemove, func(f *fakeCluster, c *renderer.Cluster) {
			f.servers, c.Peers, c.Self = f.servers[:1], c.Peers[:1], c.Peers[0]
		}, "has the only copy of the data", false},
		"remove one of two": {renderer.StepRemove, func(f *fakeCluster, c *renderer.Cluster) { f.servers, c.Peers = f.servers[:2], c.Peers[:2] }, "", false},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			f := newCluster(t, 4, "db-0-g0", "db-1-g0", "db-2-g0")
			a := newApp(t, nil)
			cluster := f.cluster(a, "db-1-g0")
			if c.change != nil {
				c.change(f, &cluster)
			}
			err := f.renderer().Preflight(t.Context(), cluster, c.step)
			if (err == nil) != (c.words == "") || err != nil && !strings.Contains(err.Error(), c.words) {
				t.Errorf("got %v, want %q", err, c.words)
			}
			if least := a.Params.Duration("ttl"); c.words != "" && (f.waited < least) != c.atOnce || c.words == "" && f.waited >= steadyInterval {
				t.Errorf("waited %s", f.waited)
			}
		})
	}
}

func TestPreflightWaitsUntilDeletedMemberIsForgotten(t *testing.T) {
	f := newCluster(t, 3, "db-0-g0", "db-1-g0", "db-2-g0")
	c := f.cluster(newApp(t, nil), "db-1-g0")
	c.Peers = c.Peers[:2]
	f.onWait = func() {
		if f.waited > 20*time.Second {
			f.server("db-2-g0").state = ""
		}
	}
	if err := f.renderer().Preflight(t.Context(), c, renderer.StepReplace); err != nil {
		t.Error(err)
	}
}

func TestLeaderIsReplacedLast(t *testing.T) {
	both(t, func(t *testing.T, dialect int) {
		f := newCluster(t, dialect, "db-0-g0", "db-1-g0", "db-2-g0", "db-3-g0")
		f.server("db-3-g0").cutOff = true
		sorted, err := f.renderer().Order(t.Context(), f.cluster(newApp(t, nil), ""), []string{"0", "1", "2", "3"})
		if want := []string{"3", "2", "1", "0"}; err != nil || !slices.Equal(sorted, want) {
			t.Errorf("%v, %v, want %v", sorted, err, want)
		}
	})
}

func TestLeaderCannotLeave(t *testing.T) {
	f := newCluster(t, 4, "db-0-g0", "db-1-g0")
	a := newApp(t, nil)
	r := f.renderer()
	if err := r.Leave(t.Context(), f.cluster(a, "db-0-g0")); err == nil || !strings.Contains(err.Error(), "db-0-g0 is still the leader") {
		t.Error(err)
	}
	if err := r.Leave(t.Context(), f.cluster(a, "db-1-g0")); err != nil {
		t.Error(err)
	}
	alone := f.cluster(a, "db-0-g0")
	alone.Peers = alone.Peers[:1]
	if err := r.Leave(t.Context(), alone); err != nil {
		t.Error("the only instance can't leave:", err)
	}
	f.server("db-1-g0").down = true
	if err := r.Leave(t.Context(), f.cluster(a, "db-0-g0")); err == nil || !strings.Contains(err.Error(), "no other instance is running") {
		t.Error(err)
	}
	f.server("db-0-g0").down, f.server("db-1-g0").down = true, false
	dead := f.cluster(a, "db-0-g0")
	if err := r.Leave(t.Context(), dead); err == nil {
		t.Error("an unreachable leader can leave, although it may have data that the others lack")
	}
	f.leader, f.server("db-0-g0").down = "", false
	if err := r.Leave(t.Context(), f.cluster(a, "db-1-g0")); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Error(err)
	}
}
