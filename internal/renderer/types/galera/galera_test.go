package galera

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestOnlyTheMemberWithTheLatestDataBootstraps(t *testing.T) {
	const own = "waiting a,b b u 10 2 t"
	for other, want := range map[string]string{
		"waiting a,b a u 9 2 t":    "bootstrap",
		"waiting a,b a u 10 1 t":   "bootstrap",
		"waiting a,b a u 10 2 t":   "a has the latest data",
		"waiting a,b a u 11 1 t":   "a has the latest data",
		"waiting a,b a v 9 2 t":    "the members have data of different clusters",
		"waiting a,b,c a u 9 2 t":  "a has another list",
		"waiting a,b b u 9 2 t":    "b has another list",
		"waiting a,b a u":          "waiting",
		"a does not answer":        "a does not answer",
		"primary a,b,c a u Synced": "join",
		"primary a,b a v":          "a belongs to another cluster",
		"primary a,bb a u":         "a belongs to another cluster",
		"waiting a,b a 00000000-0000-0000-0000-000000000000 -1 0 t": "bootstrap",
		"waiting a,b a u -1 unknown t":                              "a does not know",
	} {
		decide := exec.CommandContext(t.Context(), "bash", "-c", script, "member", "decide", "b", "a,b", "u")
		decide.Stdin = strings.NewReader(other + "\n" + own + "\n")
		if got, err := decide.CombinedOutput(); err != nil || !strings.HasPrefix(string(got), want) {
			t.Errorf("%s: got %q (%v), want %q", other, got, err, want)
		}
	}
}

func TestLastPrimaryComponentResumesWithoutTheOthers(t *testing.T) {
	const absent = "c does not answer"
	for _, row := range []struct{ a, b, c, want string }{
		{"9 2 t/v/2", "10 2 t/v/2", absent, "bootstrap"},
		{"11 2 t/v/2", "10 2 t/v/2", absent, "a has the latest data"},
		{"9 2 t/v/3", "10 2 t/v/3", absent, absent},       // c was in it, and may have more
		{"9 2 t/w/2", "10 2 t/v/2", absent, absent},       // b went on with c
		{"9 2 t/unknown/0", "10 2 t/v/2", absent, absent}, // a has left cleanly, or c is the other member
		{"9 2 t/unknown/0", "10 2 t/unknown/0", absent, absent},
		{"9 2 t/unknown/0", "10 2 t/only-b/1", absent, "bootstrap"}, // b was the last to leave
		{"11 2 t/unknown/0", "10 2 t/only-b/1", absent, absent},     // the data contradicts the view
		{"10 2 t/only-a/1", "10 2 t/only-b/1", absent, absent},
		{"9 2 t", "10 2 t/only-b/1", absent, absent}, // a would decide by the earlier rule
		{"9 2 t/v/2", "10 2 t/v/2", "c is starting or receiving data", "c is starting"},
		{"10 2 t/w/3", "10 2 t/only-b/1", "waiting a,b,c c u 10 2 t/w/3", "bootstrap"}, // all choose the same, whoever they hear
	} {
		decide := exec.CommandContext(t.Context(), "bash", "-c", script, "member", "decide", "b", "a,b,c", "u")
		decide.Stdin = strings.NewReader(fmt.Sprintf("waiting a,b,c a u %s\nwaiting a,b,c b u %s\n%s\n", row.a, row.b, row.c))
		if got, err := decide.CombinedOutput(); err != nil || !strings.HasPrefix(string(got), row.want) {
			t.Errorf("%+v: got %q (%v)", row, got, err)
		}
	}
}

// fake contains the active instances 0, 1 and 2, and the candidate 3.
type fake struct {
	renderer.Machine
	views      map[string]string // empty if the instance is not synced
	lostQuorum time.Time         // if set, no instance is synced after this time

	mu         sync.Mutex // Recovery reads all members at the same time
	writes     []string
	mayBeEmpty bool // newPath was written
}

func (f *fake) ReadFile(_ context.Context, instance, _ string) (string, []string, error) {
	return "10.0.0." + instance + " list\n", nil, nil
}

func (f *fake) Exec(_ context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	last := post.Command[len(post.Command)-1]
	if last == "status" && (f.views[instance] == "" || !f.lostQuorum.IsZero() && time.Now().After(f.lostQuorum)) {
		return incus.ExecResult{ExitCode: 1}, nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mayBeEmpty = f.mayBeEmpty || slices.Contains(post.Command, newPath)
	if slices.Contains(post.Command, membersPath) {
		f.writes = append(f.writes, strings.TrimSpace(strings.ReplaceAll(last, "10.0.0.", "")))
	}
	return incus.ExecResult{Stdout: []byte(f.views[instance])}, nil
}

func TestChangesNeedSyncedMembersAndWriteTheListsInASafeOrder(t *testing.T) {
	r := Renderer{}
	replace := func(ctx context.Context, c renderer.Cluster) error { return r.Preflight(ctx, c, renderer.StepReplace) }
	promote := func(ctx context.Context, c renderer.Cluster) error {
		return r.Promote(ctx, renderer.Handover{Blue: c.Peers[0].Target, Green: c.Self.Target, Peers: c.Peers, Machine: c.Machine})
	}
	for name, test := range map[string]struct {
		change               func(context.Context, renderer.Cluster) error
		self                 int
		views, error, writes string
	}{
		"replace the failed member":     {replace, 0, ",v 2,v 2,", "<nil>", ""},
		"replace a second member":       {replace, 1, ",v 2,v 2,", "0 is not synced", ""},
		"replace with unknown members":  {replace, 0, "v 5,v 5,v 5,", "sees 5 members", ""},
		"promote":                       {promote, 3, "v 4,v 4,v 4,v 4", "<nil>", ""},
		"promote with different views":  {promote, 3, "v 4,v 4,w 4,v 4", "2 does not see the same members", ""},
		"promote an unsynced candidate": {promote, 3, "v 4,v 4,v 4,", "3 is not synced", ""},
		"roll back with a member down":  {promote, 0, "v 3,v 3,,v 3", "<nil>", ""},
		"join":                          {r.Join, 3, "v 3,v 3,v 3,", "<nil>", "0 0,1,2,3; 1 0,1,2,3; 2 0,1,2,3; 3 0,1,2,3"},
		"leave":                         {r.Leave, 3, "v 3,v 3,,v 3", "<nil>", "removed; 0 0,1,2; 1 0,1,2; 2 0,1,2"},
		"leave with two members down":   {r.Leave, 3, "v 2,,,v 2", "only 1 of 3", ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &fake{views: map[string]string{}}
			c := renderer.Cluster{Machine: f}
			for n, view := range strings.Split(test.views, ",") {
				name := fmt.Sprint(n)
				f.views[name] = view
				c.Peers = append(c.Peers, renderer.Peer{Target: renderer.Target{Instance: name, Addresses: []string{"10.0.0." + name}}, Running: true, Active: n < 3})
			}
			c.Self = c.Peers[test.self]
			err := test.change(t.Context(), c)
			if writes := strings.Join(f.writes, "; "); !strings.Contains(fmt.Sprint(err), test.error) || writes != test.writes {
				t.Errorf("%s: got %v and the lists %q, want %q and %q", name, err, writes, test.error, test.writes)
			}
		})
	}
}

func TestUnsafeConfigurationsAreRefused(t *testing.T) {
	data := []renderer.Volume{{Path: volumePath}}
	for want, spec := range map[string]renderer.AppSpec{
		"<nil>":            {Replicas: 3, Volumes: data},
		"to 1 or 3":        {Replicas: 2, Volumes: data},
		"Missing volume":   {},
		"without existing": {Volumes: []renderer.Volume{{Path: volumePath, Existing: "old"}}},
		"Shared volume":    {Volumes: []renderer.Volume{{Path: volumePath, Shared: true}}},
		"MARIADB_USER":     {Volumes: data, Environment: map[string]string{"MARIADB_USER": "app"}},
	} {
		if err := (Renderer{}).Validate(renderer.App{AppSpec: spec}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	for _, name := range []string{"wsrep_new_cluster", "loose_wsrep_new_cluster", "wsrep-new-cluster", "datadir"} {
		if checkSettings(map[string]any{name: "1"}) == nil {
			t.Errorf("the setting %s is accepted", name)
		}
	}
}

func TestNoEmptyDatabaseIfAnotherVolumeHasTheData(t *testing.T) {
	self := renderer.Peer{Target: renderer.Target{Instance: "0", Addresses: []string{"10.0.0.1"}}, Running: true}
	for _, elsewhere := range []bool{false, true} {
		f := &fake{}
		err := Renderer{}.Join(t.Context(), renderer.Cluster{Self: self, Peers: []renderer.Peer{self}, Machine: f, Forming: true, DataElsewhere: elsewhere})
		if err != nil || f.mayBeEmpty == elsewhere {
			t.Errorf("data elsewhere: %t; empty database allowed: %t; error: %v", elsewhere, f.mayBeEmpty, err)
		}
	}
}

func TestMemberStaysIfAnEvictionBreaksTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{views: map[string]string{"0": "v 4", "1": "v 4"}, lostQuorum: time.Now().Add(evictionTime / 2)}
		c := renderer.Cluster{Machine: f, Self: renderer.Peer{Running: true}}
		for n := range 3 {
			c.Peers = append(c.Peers, renderer.Peer{Target: renderer.Target{Instance: fmt.Sprint(n)}, Running: true, Active: true})
		}
		if err := stop(t.Context(), c); err == nil || len(f.writes) > 0 {
			t.Errorf("got %v and the lists %q", err, f.writes)
		}
	})
}
