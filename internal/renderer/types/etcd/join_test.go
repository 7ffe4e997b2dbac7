package etcd

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/renderertest"
)

func TestLearnerWithoutInstanceIsRemovedFirst(t *testing.T) {
	for name, leave := range map[string]func(s *stage){
		"never started": func(s *stage) {
			_, err := clusterServer{h: s.hosts["dcs-0-g0"]}.MemberAdd(s.t.Context(), addRequest("http://10.0.9.9:2380"))
			s.must(err)
		},
		"started before": func(s *stage) {
			lost := s.create("1", 7)
			s.must(s.join(lost))
			s.remove(lost)
		},
	} {
		withCluster(t, 3, func(t *testing.T, s *stage) {
			leave(s)
			s.must(s.preflight(renderer.StepReplace, s.peers[2]))
			green := s.create("2", 1)
			s.must(s.join(green))
			if voters, learners := s.list(); len(strings.Fields(voters)) != 3 || learners != "dcs-2-g1" {
				t.Errorf("%s: voters %s, learners %s", name, voters, learners)
			}
		})
	}
}

func TestForeignLearnerIsKept(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.set(func() {
			s.members = append(s.members, &pb.Member{ID: 0xbeef, Name: "backup", PeerURLs: []string{"http://10.0.9.9:2380"}, IsLearner: true})
		})
		want := []string{"backup is not part of the App", "etcdctl member remove beef"}
		begin := time.Now()
		s.expectError(s.preflight(renderer.StepReplace, s.peers[2]), want...)
		s.expectError(s.join(s.create("2", 1)), want...)
		s.expectChanges()
		if took := time.Since(begin); took > 0 {
			t.Errorf("an error that a retry can't fix was retried for %s", took)
		}
	})
}

func TestReplacementWaitsForOtherLearner(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		pending := s.create("1", 1)
		s.must(s.join(pending))
		want := `dcs-1-g1 is a learner, and etcd allows only one learner at a time: delete the learner's instance and apply again`
		s.expectError(s.preflight(renderer.StepReplace, s.peers[2]), want)
		s.must(s.preflight(renderer.StepReplace, s.peers[1])) // the replica that has the learner can still be replaced
		s.expectError(s.join(s.create("2", 1)), want)
		s.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0", "dcs-1-g1")
	})
}

func TestDeadMemberIsRemovedBeforeReplacement(t *testing.T) {
	for name, kill := range map[string]func(s *stage, p renderer.Peer){
		"instance gone":    (*stage).remove,
		"instance stopped": (*stage).stopInstance,
		"etcd ended":       (*stage).stopEtcd,
		"etcd hangs":       func(s *stage, p renderer.Peer) { s.set(func() { s.hosts[p.Instance].frozen = true }) },
	} {
		for n := range 2 { // 0 is the leader, 1 a follower
			withCluster(t, 3, func(t *testing.T, s *stage) {
				dead := s.peers[n]
				kill(s, dead)
				self := renderer.Peer{Replica: dead.Replica}
				s.must(s.preflight(renderer.StepRepair, self))
				if len(s.peers) == 3 {
					s.must(s.preflight(renderer.StepReplace, dead))
				}
				green := s.create(dead.Replica, 1)
				s.must(s.join(green))
				s.must(s.healthy(green))
				s.must(s.callPromote(t.Context(), renderer.Peer{}, green))
				s.must(s.leave(dead))
				if len(s.changes) == 4 {
					s.changes = s.changes[1:] // ignore an additional transfer of the leadership
				}
				s.expectChanges("remove "+dead.Instance, fmt.Sprintf("add http://10.0.%s.11:2380", dead.Replica), "promote "+green.Instance)
				if t.Failed() {
					t.Log(name)
				}
			})
		}
	}
}

func TestRespondingMemberWithoutInstanceIsKept(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.peers = s.peers[:2] // the server doesn't list the third instance
		green := s.create("2", 1)
		s.expectError(s.join(green), "dcs-2-g0 responds at http://10.0.2.10:2379 but is not an instance of the App")
		s.expectChanges()
	})
}

func TestSlowInstanceIsNotReplaced(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		blue := s.peers[1]
		s.set(func() { s.hosts[blue.Instance].frozen = true })
		go func() {
			time.Sleep(8 * time.Second)
			s.set(func() { s.hosts[blue.Instance].frozen = false })
		}()
		s.must(s.join(s.create("1", 1)))
		s.expectChanges("add http://10.0.1.11:2380")
		s.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0", "dcs-1-g1")
	})
}

func TestTwoDeadMembersAreReplacedInTurn(t *testing.T) {
	withCluster(t, 5, func(t *testing.T, s *stage) {
		s.remove(s.peers[4])
		s.remove(s.peers[3])
		for _, key := range []string{"3", "4"} {
			s.must(s.preflight(renderer.StepRepair, renderer.Peer{Replica: key}))
			p := s.create(key, 1)
			s.must(s.join(p))
			s.promote(renderer.Peer{}, p)
		}
		s.expectMembers("dcs-0-g0 dcs-1-g0 dcs-2-g0 dcs-3-g1 dcs-4-g1", "")
	})
}

func TestChangedAddressIsUpdated(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		p := s.change(s.peers[1], func(p *renderer.Peer) { p.Addresses = []string{"10.0.8.8"} })
		s.set(func() { s.hosts[p.Instance].peer.Addresses = p.Addresses })
		s.expectError(s.healthy(p), "advertises [http://10.0.1.10:2380] and [http://10.0.1.10:2379], but its address is now 10.0.8.8")
		s.must(s.join(p))
		s.must(s.healthy(p))
		s.expectChanges("update dcs-1-g0 http://10.0.8.8:2380")
		c := *s.hosts[p.Instance].config
		if c.AdvertiseClient != "http://10.0.8.8:2379" || c.Data != DataPath+"/dcs-1-g0" || !strings.Contains(c.Initial, "dcs-2-g0=http://10.0.2.10:2380") {
			t.Errorf("%+v", c)
		}
		s.must(s.join(p))
		s.expectChanges()
	})
}

func TestMemberDoesNotRestartIfThatCostsTheQuorum(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		p := s.change(s.peers[1], func(p *renderer.Peer) { p.Addresses = []string{"10.0.8.8"} })
		s.set(func() { s.hosts[p.Instance].peer.Addresses = p.Addresses })
		s.stopEtcd(s.peers[2])
		s.hosts[p.Instance].Programs["sh pidof etcd"] = nil // makes the test panic if Join restarts etcd
		s.expectError(s.join(p), "etcd must restart to advertise its new address, but the cluster would lose its quorum: 3 voters, 2 healthy, quorum 2 (dcs-2-g0 does not respond")
	})
}

func TestMembersWithOldPortAreFound(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.app.Params["client_port"] = int64(12379)
		s.app.Params["peer_port"] = int64(12380)
		s.must(replace(t.Context(), s))
		s.expectMembers("dcs-0-g1 dcs-1-g0 dcs-2-g0", "")
		s.expectChanges("add http://10.0.0.11:12380", "promote dcs-0-g1", "lead dcs-0-g1", "remove dcs-0-g0")
	})
}

func TestKilledJoinIsRepeated(t *testing.T) {
	for at := 1; at < 12; at++ {
		synctest.Test(t, func(t *testing.T) {
			s := &stage{fake: newFake(t), app: secureApp(t, nil)}
			p := s.create("0", 0)
			c := s.clusterOf(p)
			c.Forming = true
			h := s.hosts[p.Instance]
			h.CrashAt = at
			err := Renderer{}.Join(t.Context(), c)
			h.CrashAt = 0
			if text := h.Read(t, Path); (err == nil) != (text != "") {
				t.Errorf("after a crash at call %d: %v, and the configuration is %q", at, err, text)
			}
			s.must(Renderer{}.Join(t.Context(), c))
			if h.config == nil {
				t.Errorf("after a crash at call %d: etcd isn't running", at)
			}
		})
	}
}

func TestOutdatedMemberListIsWrittenAgain(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		green := s.create("1", 1)
		_, err := clusterServer{h: s.hosts["dcs-0-g0"]}.MemberAdd(t.Context(), addRequest("http://10.0.1.11:2380"))
		s.must(err)
		outdated, err := configure(s.app, green.Instance, "10.0.1.11").join(map[string]string{"dcs-0-g0": "http://10.0.0.10:2380", green.Instance: "http://10.0.1.11:2380"}).text()
		s.must(err)
		s.hosts[green.Instance].Write(t, Path, outdated)
		s.must(s.join(green))
		s.must(s.healthy(green))
		if len(s.ended) == 0 {
			t.Error("etcd was not started with the outdated list")
		}
		s.ended = nil
	})
}

func TestPermissionDeniedIsNotRetried(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.denied = true
		begin := time.Now()
		s.expectError(s.join(s.create("1", 1)), "add a learner: etcdserver: permission denied (code 7)")
		if took := time.Since(begin); took > 0 {
			t.Errorf("the change was retried for %s", took)
		}
	})
}

func TestJoinFailsAtOnceIfFileCannotBeWritten(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		green := s.create("1", 1)
		s.hosts[green.Instance].CrashAt = 2
		begin := time.Now()
		if err := s.join(green); !errors.Is(err, renderertest.ErrCrash) || time.Since(begin) > 2*pause {
			t.Errorf("after %s: %v", time.Since(begin), err)
		}
		s.hosts[green.Instance].CrashAt = 0
		s.must(s.join(green))
	})
}

func TestMemberListComesFromLeader(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.set(func() { s.older, s.leader = s.copies(), s.hosts["dcs-2-g0"].id })
		s.must(replace(t.Context(), s))
		s.expectMembers("dcs-0-g1 dcs-1-g0 dcs-2-g0", "")
	})
}

func TestMemberListWithoutLeaderIsNotTrusted(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		green := s.create("1", 1)
		s.set(func() { s.older = s.copies() })
		s.must(s.join(green))
		for _, p := range s.peers[:2] {
			s.stopEtcd(p)
		}
		s.stopEtcd(green)
		// The third member still returns an old member list, without the candidate.
		err := s.join(green)
		s.expectError(err, "the cluster has no leader: 3 voters, 1 healthy")
		if errors.Is(err, renderer.ErrTerminal) {
			t.Error("the candidate was treated as removed")
		}
		s.expectError(s.leave(green), "no leader, so it can't confirm")
	})
}

func TestRestartNeedsTheQuorumOfTheOthers(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, s *stage) {
		s.must(s.preflight(renderer.StepRestart, s.peers[1]))

		s.stopEtcd(s.peers[2])
		s.expectError(s.preflight(renderer.StepRestart, s.peers[1]), "without dcs-1-g0, only 1 voters are healthy, but the quorum is 2")
		s.must(s.preflight(renderer.StepRestart, s.peers[2]))
	})
}
