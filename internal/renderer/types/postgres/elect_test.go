package postgres

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// leaderless returns a cluster without a primary, in which b has later data than a. replicas is how many it should have.
func leaderless(t *testing.T, replicas int) (*fakeCluster, renderer.Cluster) {
	f := newCluster(t, 4, "a", "b")
	f.leader, f.server("a").replayed = "", 900
	a := newApp(t, nil)
	a.Replicas = replicas
	c := f.cluster(a, "")
	c.Peers[0].Replica, c.Peers[1].Replica = "0", "1"
	c.Replicas = []string{"0", "1", "2"}[:replicas]
	return f, c
}

func TestElectionLosesWritesOnlyByForceAndKeepsTheirCopies(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		replicas int
		election renderer.Election
		leader   string
		mayLose  bool
	}{
		"all replicas take part":     {2, renderer.Election{}, "b", false},
		"one is missing":             {3, renderer.Election{}, "", false},
		"one is missing, with force": {3, renderer.Election{Force: true}, "b", true},
		"an earlier one is chosen":   {2, renderer.Election{Force: true, To: "a"}, "a", true},
		"an unknown one is chosen":   {2, renderer.Election{Force: true, To: "z"}, "", false},
	} {
		f, c := leaderless(t, row.replicas)
		waits := 0
		r := Renderer{pause: func(context.Context, time.Duration) error {
			if waits++; waits > 100 {
				return context.DeadlineExceeded
			}
			return nil
		}}

		elected, err := r.Elect(t.Context(), c, row.election)
		if f.leader != row.leader || (err != nil) != (row.leader == "") || (elected.Loss != "") != row.mayLose {
			t.Errorf("%s: the leader is %q, with %+v and %v", name, f.leader, elected, err)
		}
		if (row.leader != "" && !strings.Contains(f.posts[0], suspendedRewind)) || isRewindSuspended(f.config) != row.mayLose {
			t.Errorf("%s: want pg_rewind off from before the promotion, for as long as a member may have other writes. Got %v", name, f.posts)
		}
	}
}

func TestForceLeavesAWorkingPrimaryAlone(t *testing.T) {
	t.Parallel()
	f, c := leaderless(t, 2)
	f.leader = "a"
	elected, err := f.renderer().Elect(t.Context(), c, renderer.Election{Force: true, To: "b"})
	if err != nil || !elected.WasSet || elected.Leader.Instance != "a" || len(f.posts) > 0 {
		t.Errorf("got %+v, %v and the requests %v", elected, err, f.posts)
	}
}

func TestRewindStaysOffWhileAMemberMayHaveOtherWrites(t *testing.T) {
	t.Parallel()
	for name, row := range map[string]struct {
		change  func(f *fakeCluster, c *renderer.Cluster)
		isStill bool
	}{
		"all follow":          {func(*fakeCluster, *renderer.Cluster) {}, false},
		"one doesn't stream":  {func(f *fakeCluster, _ *renderer.Cluster) { f.server("a").cutOff = true }, true},
		"one is stopped":      {func(_ *fakeCluster, c *renderer.Cluster) { c.Peers[0].Running = false }, true},
		"one has no instance": {func(_ *fakeCluster, c *renderer.Cluster) { c.App.Replicas = 3 }, true},
	} {
		f, c := leaderless(t, 2)
		f.leader = "b"
		apply(f.config, rewindPatch(true))
		row.change(f, &c)
		if err := f.renderer().EndElection(t.Context(), c); err != nil || isRewindSuspended(f.config) != row.isStill {
			t.Errorf("%s: %v, with %v", name, err, f.config)
		}
	}
}

func TestOutageNamesThePositionsAndTheWayOut(t *testing.T) {
	t.Parallel()
	f, c := leaderless(t, 3)
	found := f.inspect(c.App)
	for _, want := range []string{"a is a standby at 0/384 on timeline 1, at least 100 B behind", "b is a standby at 0/3E8", "switchover db --force"} {
		if text := fmt.Sprint(found.Outage, found.WayOut); !strings.Contains(text, want) {
			t.Errorf("got %s, want %q", text, want)
		}
	}
}

func TestWhatNoLongerProtectsTheDataIsARisk(t *testing.T) {
	t.Parallel()
	for key, cause := range map[string]func(f *fakeCluster){
		"":                    func(*fakeCluster) {},
		"pause":               func(f *fakeCluster) { f.extra["pause"] = true },
		"synchronous_mode":    func(f *fakeCluster) { f.config["synchronous_mode"] = false },
		"rewind":              func(f *fakeCluster) { apply(f.config, rewindPatch(true)) },
		"archive":             func(f *fakeCluster) { f.answers(risksQuery, "archive\tarchiving fails\n") },
		"logical slot orders": func(f *fakeCluster) { f.answers(logicalSlotsQuery, "orders pgoutput my shop\n") },
	} {
		f := newCluster(t, 4, "a", "b", "c")
		cause(f)
		if got := slices.Collect(maps.Keys(f.inspect(newApp(t, nil)).Risks)); strings.Join(got, ", ") != key {
			t.Errorf("got the risks %q, want %q", got, key)
		}
	}
}

func TestSwitchoverLosesNoLogicalSlot(t *testing.T) {
	t.Parallel()
	for cause, row := range map[string]struct{ isListed, isCopied bool }{
		"slots.orders.database='my shop'":  {},
		"has not been copied to a standby": {isListed: true},
		"":                                 {isListed: true, isCopied: true},
	} {
		f := newCluster(t, 4, "db-0-g0", "db-0-g1")
		f.sql = func(instance, statements string) string {
			if statements == logicalSlotsQuery && (instance == "db-0-g0" || row.isCopied) {
				return "orders pgoutput my shop\n"
			}
			return ""
		}
		if row.isListed {
			f.config["slots"] = object{"orders": object{}}
		}

		err := promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1")
		if hasMoved := f.leader == "db-0-g1"; hasMoved != (cause == "") || (!hasMoved && !strings.Contains(err.Error(), cause)) {
			t.Errorf("%+v: the leader is %s: %v", row, f.leader, err)
		}
	}
}
