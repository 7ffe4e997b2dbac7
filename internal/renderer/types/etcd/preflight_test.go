package etcd

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

func TestPreflightRefusesUnsafeSteps(t *testing.T) {
	member := func(key string) func(s *stage) renderer.Peer {
		return func(*stage) renderer.Peer { return renderer.Peer{Replica: key} }
	}
	peer := func(n int) func(s *stage) renderer.Peer { return func(s *stage) renderer.Peer { return s.peers[n] } }
	dies := func(all ...int) func(s *stage) {
		return func(s *stage) {
			for _, n := range all {
				s.stopEtcd(s.peers[n])
			}
		}
	}
	for name, c := range map[string]struct {
		members int
		before  func(s *stage)
		step    renderer.ClusterStep
		self    func(s *stage) renderer.Peer
		words   []string // expected in the error; empty if the step is safe
	}{
		"add":    {3, nil, renderer.StepAdd, member("3"), nil},
		"remove": {3, nil, renderer.StepRemove, peer(0), nil},
		"add, one dead": {3, dies(2), renderer.StepAdd, member("3"), []string{"add a member to etcd App dcs (replica \"3\"): the step is not safe: etcd accepts a new member only if all voters are healthy, but the cluster has 3 voters, 2 healthy, quorum 2 (dcs-2-g0 does not respond at http://10.0.2.10:2379: ",
			"Start any stopped voters", "connection refused"}},
		"replace another, one dead": {3, dies(2), renderer.StepReplace, peer(1), []string{"replace a member of etcd App dcs", "3 voters, 2 healthy", "only if all voters are healthy"}},
		"replace the dead one":      {3, dies(2), renderer.StepReplace, peer(2), nil},
		"repair, another dead too": {5, dies(2, 3), renderer.StepRepair, member("3"), []string{"5 voters, 3 healthy, quorum 3",
			". This step would first remove 1 dead member, but only 3 of the remaining 4 voters would be healthy."}},
		"two dead":                   {3, dies(1, 2), renderer.StepReplace, peer(0), []string{"the cluster has no leader: 3 voters, 1 healthy, quorum 2", "dcs-1-g0 does not respond", "dcs-2-g0 does not respond"}},
		"repair, two dead":           {3, dies(1, 2), renderer.StepRepair, member("2"), []string{"3 voters, 1 healthy, quorum 2 (dcs-1-g0 does not respond"}},
		"remove healthy, one dead":   {3, dies(2), renderer.StepRemove, peer(1), []string{"remove a member from etcd App dcs", "without dcs-1-g0, only 1 of 2 voters would be healthy, and the quorum is 2"}},
		"remove the dead one":        {3, dies(2), renderer.StepRemove, peer(2), nil},
		"single member dead":         {1, dies(0), renderer.StepReplace, peer(0), []string{"no voting etcd member responds: dcs-0-g0 does not respond"}},
		"replace, extra member":      {3, extra("dcs-7-g0"), renderer.StepReplace, peer(0), []string{"does not match the App: the cluster has 4 members (dcs-0-g0, dcs-1-g0, dcs-2-g0, dcs-7-g0), but the App has 3 instances (dcs-0-g0, dcs-1-g0, dcs-2-g0)", "dcs-7-g0 is not part of the App", "etcdctl member remove c0ffee"}},
		"repair, member of the App":  {3, extra("dcs-2-g7"), renderer.StepRepair, member("2"), nil},
		"repair, foreign member":     {3, extra("backup"), renderer.StepRepair, member("2"), []string{"backup is not part of the App"}},
		"remove, extra member":       {3, extra("dcs-7-g0"), renderer.StepRemove, peer(0), []string{"does not match the App"}},
		"add, extra instance":        {3, lost("9"), renderer.StepAdd, member("3"), []string{"the cluster has 3 members", "the App has 4 instances", "dcs-9-g0 is not in the cluster: delete the instance"}},
		"repair, own extra instance": {3, lost("9"), renderer.StepRepair, member("9"), nil},
		"no space": {3, func(s *stage) { s.alarms = []string{"memberID:77 alarm:NOSPACE "} }, renderer.StepReplace, peer(0),
			[]string{"the alarm NOSPACE", `quota_backend_bytes (etcd reports "memberID:77 alarm:NOSPACE")`, "etcdctl alarm disarm"}},
		"corrupt":     {3, func(s *stage) { s.alarms = []string{"memberID:77 alarm:CORRUPT "} }, renderer.StepRemove, peer(0), []string{"the alarm CORRUPT"}},
		"not running": {3, func(s *stage) { s.stopInstance(s.peers[2]) }, renderer.StepAdd, member("3"), []string{"dcs-2-g0 is not running, or its node is offline"}},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, c.members, func(t *testing.T, s *stage) {
				if c.before != nil {
					c.before(s)
				}
				err := s.preflight(c.step, c.self(s))
				if c.words == nil {
					s.must(err)
					return
				}
				s.expectError(err, c.words...)
				if !errors.Is(err, ErrUnsafe) {
					t.Error("the error is not ErrUnsafe")
				}
				s.expectChanges()
			})
		})
	}
}

// extra adds a voter without an instance.
func extra(name string) func(s *stage) {
	return func(s *stage) {
		s.set(func() {
			s.members = append(s.members, &pb.Member{ID: 0xc0ffee, Name: name, PeerURLs: []string{"http://10.0.9.9:2380"}})
		})
	}
}

// lost adds a promoted instance that is not in the cluster.
func lost(member string) func(s *stage) {
	return func(s *stage) { s.change(s.create(member, 0), func(p *renderer.Peer) { p.Active = true }) }
}

func TestPreflightWaitsForHealthyCluster(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.stopEtcd(s.peers[0])
		s.stopEtcd(s.peers[1])
		go func() {
			time.Sleep(6 * time.Second)
			s.set(func() {
				for _, h := range s.hosts {
					h.down = false
				}
			})
		}()
		s.must(s.preflight(renderer.StepReplace, s.peers[2]))
	})
}

func TestPreflightSucceedsBeforeClusterExists(t *testing.T) {
	c := renderer.Cluster{App: etcdApp(t, nil), Forming: true}
	for _, step := range []renderer.ClusterStep{renderer.StepAdd, renderer.StepRemove} {
		if err := (Renderer{}).Preflight(t.Context(), c, step); err != nil {
			t.Error(err)
		}
	}
	c.Self = renderer.Peer{Target: renderer.Target{Instance: "dcs-0-g0"}}
	if err := (Renderer{}).Leave(t.Context(), c); err != nil {
		t.Error(err)
	}
}

func TestLeaveRefusesLossOfQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.stopEtcd(s.peers[2])
		err := s.leave(s.peers[1])
		s.expectError(err, "remove dcs-1-g0 from etcd App dcs: the step is not safe: 3 voters, 2 healthy", "without dcs-1-g0, only 1 of 2 voters would be healthy, and the quorum is 2", "tried for 30s")
		s.stopEtcd(s.peers[0])
		s.expectError(s.leave(s.peers[2]), "3 voters, 1 healthy, quorum 2", "no member can be removed, because the cluster has no leader")
		s.expectChanges()
	})
}

func TestHangingChangeTimesOut(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		green := s.create("1", 1)
		s.must(s.join(green))
		s.lose, s.slow = s.asked+1, true
		s.hook = nil
		begin := time.Now()
		s.must(s.leave(green)) // the response never arrives, but the next view shows the change
		if took := time.Since(begin); took < changeTimeout || took > 2*changeTimeout {
			t.Errorf("Leave took %s", took)
		}
	})
}

func TestLeaderIsReplacedLast(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, s *stage) {
		keys := []string{"0", "1", "2", "3", "4"}
		order := func() string {
			sorted, err := Renderer{}.Order(t.Context(), s.clusterOf(s.peers[0]), keys)
			s.must(err)
			return strings.Join(sorted, " ")
		}
		if got := order(); got != "1 2 3 4 0" {
			t.Errorf("the leader is not last: %s", got)
		}
		s.stopEtcd(s.peers[3])
		s.create("2", 1)
		if got := order(); got != "2 3 1 4 0" {
			t.Errorf("interrupted and dead members are not first: %s", got)
		}
		for n := range 5 {
			s.stopEtcd(s.peers[n])
		}
		if got := order(); got != "2 0 1 3 4" {
			t.Errorf("without responses: %s", got)
		}
		if !slices.Equal(keys, []string{"0", "1", "2", "3", "4"}) {
			t.Error("Order changed its argument")
		}
	})
}
