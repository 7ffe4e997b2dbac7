package postgres

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// switched returns the number of requested switchovers.
func (f *fakeCluster) switched() (n int) {
	for _, post := range f.posts {
		if strings.HasPrefix(post, "POST /switchover") {
			n++
		}
	}
	return n
}

func promote(t *testing.T, f *fakeCluster, a renderer.App, blue, green string) error {
	t.Helper()
	return f.renderer().Promote(t.Context(), f.handover(a, blue, green))
}

func TestLeaderSwitchesOverToCandidate(t *testing.T) {
	both(t, func(t *testing.T, dialect int) {
		f := newCluster(t, dialect, "db-0-g0", "db-0-g1", "db-1-g0")
		must(t, promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1"))
		if f.leader != "db-0-g1" || f.server("db-0-g0").state != "running" || f.switched() != 1 {
			t.Errorf("after %[3]d switchovers, the leader is %[1]s and the old leader is %[2]s", f.leader, f.server("db-0-g0").state, f.switched())
		}
		// A second call after a crash changes nothing. The rollback is the same call with swapped roles.
		if err := promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1"); err != nil || f.switched() != 1 {
			t.Error(err, f.posts)
		}
		f.server("db-0-g0").sync = true
		if err := promote(t, f, newApp(t, nil), "db-0-g1", "db-0-g0"); err != nil || f.leader != "db-0-g0" {
			t.Error(err, f.leader)
		}
	})
}

func TestLastPromotionPutsLoweredSettingsIntoEffect(t *testing.T) {
	for _, c := range []struct {
		what, pending, want string
		last                bool
	}{
		{"a lowered setting", "db-0-g0 db-0-g1 db-1-g1", "db-0-g1 db-1-g1", true},
		{"before the last replica", "db-0-g0 db-0-g1 db-1-g1", "", false},
		{"killed after the restart of the primary", "db-0-g0 db-1-g1", "db-1-g1", true},
		{"a raised setting", "db-0-g0", "", true},
	} {
		f := newCluster(t, 4, "db-0-g0", "db-0-g1", "db-1-g1")
		for name := range strings.FieldsSeq(c.pending) {
			f.server(name).pending = true
		}
		h := f.handover(newApp(t, nil), "db-0-g0", "db-0-g1")
		h.Last = c.last
		must(t, f.renderer().Promote(t.Context(), h))

		var restarted []string
		for _, post := range f.posts {
			if rest, is := strings.CutPrefix(post, "POST /restart at "); is {
				restarted = append(restarted, strings.Fields(rest)[0])
			}
		}
		if got := strings.Join(restarted, " "); got != c.want {
			t.Errorf("%s: restarted %q, want %q", c.what, got, c.want)
		}
	}
}

func TestStandbyNeedsNoSwitchover(t *testing.T) {
	f := newCluster(t, 4, "db-0-g0", "db-1-g0", "db-1-g1", "db-2-g0")
	if err := promote(t, f, newApp(t, nil), "db-1-g0", "db-1-g1"); err != nil || len(f.posts) != 0 {
		t.Error(err, f.posts)
	}
	f.server("db-1-g0").writes = true
	if err := promote(t, f, newApp(t, nil), "db-1-g0", "db-1-g1"); err == nil || !strings.Contains(err.Error(), "still accepts writes") {
		t.Error(err)
	}
	if err := promote(t, f, newApp(t, nil), "", "db-2-g0"); err != nil {
		t.Error("a new replica:", err)
	}
}

// In synchronous mode, Patroni only promotes a synchronous standby. If the candidate isn't one, another standby becomes the leader.
func TestOtherStandbyLeadsIfCandidateCannot(t *testing.T) {
	f := newCluster(t, 4, "db-2-g0", "db-0-g1", "db-1-g1", "db-2-g1")
	if err := promote(t, f, newApp(t, nil), "db-2-g0", "db-2-g1"); err != nil || f.leader != "db-0-g1" {
		t.Errorf("the leader is %s: %v", f.leader, err)
	}
	f = newCluster(t, 4, "db-2-g0", "db-0-g1", "db-1-g1", "db-2-g1")
	f.config["synchronous_mode"] = false
	if err := promote(t, f, newApp(t, nil), "db-2-g0", "db-2-g1"); err != nil || f.leader != "db-2-g1" {
		t.Errorf("without synchronous mode, the leader is %s: %v", f.leader, err)
	}
}

func TestRefusedSwitchoverIsRetried(t *testing.T) {
	both(t, func(t *testing.T, dialect int) {
		for _, refusal := range []int{412, 503} {
			f := newCluster(t, dialect, "db-0-g0", "db-0-g1", "db-1-g0")
			f.switches = []int{refusal, refusal, 200}
			if err := promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1"); err != nil || f.leader != "db-0-g1" || f.switched() != 3 {
				t.Errorf("%d twice, then 200: %v, the leader is %s after %d switchovers", refusal, err, f.leader, f.switched())
			}
			f = newCluster(t, dialect, "db-0-g0", "db-0-g1", "db-1-g0")
			f.switches = []int{refusal, refusal, refusal, refusal, refusal, refusal, refusal, refusal}
			err := promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1")
			if err == nil || !strings.Contains(err.Error(), "db-0-g0 is still the leader") || f.switched() != switchoverAttempts || f.leader != "db-0-g0" {
				t.Errorf("%d always: %v, the leader is %s after %d switchovers", refusal, err, f.leader, f.switched())
			}
		}
	})
}

func TestPromoteSurvivesLostResponse(t *testing.T) {
	for name, answers := range map[string][]int{"switchover succeeded": {0}, "switchover failed": {-1, 200}} {
		f := newCluster(t, 4, "db-0-g0", "db-0-g1", "db-1-g0")
		f.switches = answers
		if err := promote(t, f, newApp(t, nil), "db-0-g0", "db-0-g1"); err != nil || f.leader != "db-0-g1" || f.switched() != len(answers) {
			t.Errorf("%s: %v, the leader is %s after %d switchovers", name, err, f.leader, f.switched())
		}
	}
}

func TestLaggingOrDisconnectedStandbyIsNeverPromoted(t *testing.T) {
	both(t, func(t *testing.T, dialect int) {
		f := newCluster(t, dialect, "db-0-g0", "db-0-g1", "db-1-g0")
		f.config["synchronous_mode"] = false
		f.server("db-0-g1").replayed -= 100
		f.server("db-1-g0").cutOff = true
		a := newApp(t, map[string]any{"max_lag": 1000})
		err := promote(t, f, a, "db-0-g0", "db-0-g1")
		if err == nil || f.switched() != 0 || f.leader != "db-0-g0" {
			t.Fatalf("%v, %d switchovers", err, f.switched())
		}
		for _, words := range []string{"db-0-g1 is 100 bytes behind", "the leader does not replicate to db-1-g0", "db-0-g0 is still the leader"} {
			if !strings.Contains(err.Error(), words) {
				t.Errorf("%v lacks %q", err, words)
			}
		}
		f.server("db-1-g0").cutOff = false
		if err := promote(t, f, a, "db-0-g0", "db-0-g1"); err != nil || f.leader != "db-1-g0" {
			t.Errorf("with a standby that has all data: %v, the leader is %s", err, f.leader)
		}
	})
}

func TestWrongAPIPasswordIsReportedAtOnce(t *testing.T) {
	f := newCluster(t, 4, "db-0-g0", "db-0-g1")
	f.secret = "right"
	a := newApp(t, nil)
	a.Secrets["restapi"] = "wrong"
	err := promote(t, f, a, "db-0-g0", "db-0-g1")
	if err == nil || !strings.Contains(err.Error(), "secrets_wo = { restapi") || f.switched() != 1 || strings.Contains(err.Error(), "wrong") {
		t.Error(err)
	}
	a.Secrets["restapi"] = "right"
	if err := promote(t, f, a, "db-0-g0", "db-0-g1"); err != nil {
		t.Error(err)
	}
}

func TestSingleServerAppliesNewSettings(t *testing.T) {
	f := newCluster(t, 4, "db-g1")
	f.config["postgresql"] = object{"parameters": object{"max_connections": "100", "wal_level": "logical"}}
	f.config["others"] = "stay"
	a := newApp(t, map[string]any{"postgresql": map[string]any{"max_connections": 200}})
	a.Replicas = 1
	f.onWait = func() { f.server("db-g1").pending = true }
	h := f.handover(a, "", "db-g1")
	h.Blue = renderer.Target{Instance: "db-g0"}
	h.Peers = append(h.Peers, renderer.Peer{Target: h.Blue, Replica: "0"})
	must(t, f.renderer().Promote(t.Context(), h))
	parameters := f.config["postgresql"].(object)["parameters"].(object)
	if len(parameters) != 2 || parameters["max_connections"] != "200" || f.config["others"] != "stay" || f.server("db-g1").pending {
		t.Errorf("%v, restart pending: %v", f.config, f.server("db-g1").pending)
	}
	before := len(f.posts)
	if err := f.renderer().Promote(t.Context(), h); err != nil || len(f.posts) != before {
		t.Error(err, f.posts)
	}
}
