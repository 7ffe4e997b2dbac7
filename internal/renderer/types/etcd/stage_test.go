package etcd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

// stage manages the instances of one App with a simulated etcd cluster, as the engine does.
type stage struct {
	*fake
	app   renderer.App
	peers []renderer.Peer
}

// withCluster runs a test with a new cluster of the given size and a fake clock.
func withCluster(t *testing.T, members int, test func(t *testing.T, s *stage)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &stage{fake: newFake(t), app: etcdApp(t, nil)}
		s.form(members)
		s.changes = nil
		test(t, s)
	})
}

func etcdApp(t testing.TB, params map[string]any) renderer.App {
	t.Helper()
	a := renderertest.App(t, Renderer{}, params)
	a.Name, a.Image, a.Version, a.Replicas = "dcs", "etcd/3.5.16", "3.5.16", 3
	return a
}

// create creates a candidate.
func (s *stage) create(member string, generation int) renderer.Peer {
	s.t.Helper()
	p := s.host(member, generation, fmt.Sprintf("10.0.%s.%d", member, 10+generation))
	s.peers = append(s.peers, p)
	return p
}

func (s *stage) form(members int) {
	s.t.Helper()
	for n := range members {
		s.create(fmt.Sprint(n), 0)
	}
	for _, p := range s.peers {
		c := s.clusterOf(p)
		c.Forming = true
		s.must(Renderer{}.Join(s.t.Context(), c))
	}
	for _, p := range slices.Clone(s.peers) {
		s.must(s.healthy(p))
		s.promote(renderer.Peer{}, p)
	}
}

// clusterOf returns what the engine passes to Preflight, Join and Leave for an instance.
func (s *stage) clusterOf(self renderer.Peer) renderer.Cluster {
	return renderer.Cluster{App: s.app, Self: s.now(self), Peers: slices.Clone(s.peers), Machine: s.fake, Prober: s.look()}
}

// now returns the current state of a peer.
func (s *stage) now(p renderer.Peer) renderer.Peer {
	for _, have := range s.peers {
		if have.Instance == p.Instance {
			return have
		}
	}
	return p
}

func (s *stage) change(p renderer.Peer, change func(p *renderer.Peer)) renderer.Peer {
	for n := range s.peers {
		if s.peers[n].Instance == p.Instance {
			change(&s.peers[n])
			return s.peers[n]
		}
	}
	s.t.Fatalf("no instance %s", p.Instance)
	return p
}

func (s *stage) preflight(step renderer.ClusterStep, self renderer.Peer) error {
	return Renderer{}.Preflight(s.t.Context(), s.clusterOf(self), step)
}

func (s *stage) join(p renderer.Peer) error { return Renderer{}.Join(s.t.Context(), s.clusterOf(p)) }

func (s *stage) healthy(p renderer.Peer) error {
	return Renderer{}.Healthy(s.t.Context(), s.look(), s.app, s.now(p).Target)
}

// callPromote calls Promote without recording the result.
func (s *stage) callPromote(ctx context.Context, blue, green renderer.Peer) error {
	return Renderer{}.Promote(ctx, renderer.Handover{App: s.app, Replica: green.Replica, Generation: green.Generation, Blue: s.now(blue).Target,
		Green: s.now(green).Target, Peers: slices.Clone(s.peers), Machine: s.fake, Look: s.look()})
}

// promote calls Promote and records the result as the engine does.
func (s *stage) promote(blue, green renderer.Peer) {
	s.t.Helper()
	s.must(s.callPromote(s.t.Context(), blue, green))
	if blue.Instance != "" {
		s.change(blue, func(p *renderer.Peer) { p.Active = false })
	}
	s.change(green, func(p *renderer.Peer) { p.Active = true })
}

func (s *stage) leave(p renderer.Peer) error { return Renderer{}.Leave(s.t.Context(), s.clusterOf(p)) }

func (s *stage) remove(p renderer.Peer) {
	s.gone(p)
	s.peers = slices.DeleteFunc(s.peers, func(have renderer.Peer) bool { return have.Instance == p.Instance })
}

func (s *stage) stopEtcd(p renderer.Peer) { s.set(func() { s.hosts[p.Instance].down = true }) }

func (s *stage) stopInstance(p renderer.Peer) {
	s.stopEtcd(p)
	s.change(p, func(p *renderer.Peer) { p.Running, p.Addresses = false, nil })
}

func (s *stage) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// expectError checks that an error contains all words.
func (s *stage) expectError(err error, words ...string) {
	s.t.Helper()
	if err == nil {
		s.t.Errorf("no error, want %q", words)
		return
	}
	for _, w := range words {
		if !strings.Contains(err.Error(), w) {
			s.t.Errorf("%v\nwant %q", err, w)
		}
	}
}

// expectChanges checks which changes of the cluster were made since the last call.
func (s *stage) expectChanges(changes ...string) {
	s.t.Helper()
	if strings.Join(s.changes, ", ") != strings.Join(changes, ", ") {
		s.t.Errorf("changes: %v\nwant: %v", s.changes, changes)
	}
	s.changes = nil
}

func (s *stage) expectMembers(voters, learners string) {
	s.t.Helper()
	if v, l := s.list(); v != voters || l != learners {
		s.t.Errorf("voters %q and learners %q, want %q and %q", v, l, voters, learners)
	}
}

func (s *stage) leads(p renderer.Peer) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader == s.hosts[p.Instance].id
}
