package rollout_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
)

// leaderStays is the quorum type, but its leader can't leave the cluster. The App type postgres has the same rule
// (renderer/types/postgres/leave.go).
type leaderStays struct{ *rollouttest.Quorum }

func (l leaderStays) Leave(ctx context.Context, c renderer.Cluster) error {
	l.Mu.Lock()
	leads := l.Leader == c.Self.Instance && len(l.Voters) > 1
	l.Mu.Unlock()
	if leads {
		return fmt.Errorf("%s is the leader and must hand over first: apply again", c.Self.Instance)
	}
	return l.Quorum.Leave(ctx, c)
}

// withLeader runs a test on a cluster of three replicas, of which web-0-g0 is the leader and can't leave.
func withLeader(t *testing.T, test func(t *testing.T, s *sim)) {
	t.Helper()
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Quorum.TypeClass = app.Asymmetric
		types, err := renderer.NewRegistry(rollouttest.FakeType{}, leaderStays{s.Quorum})
		must(t, err)
		s.Types = types
		s.Clustered(3)
		s.MustCreate()
		s.Quorum.Guard = true
		s.Quorum.Leader = "web-0-g0"
		test(t, s)
	})
}

// killBeforeTagging kills a rollout after the leader's switchover and before the engine tags the new leader as active. The new
// leader is still tagged as a candidate.
func (s *sim) killBeforeTagging() {
	s.T.Helper()
	s.Quorum.Fail = func(verb, instance string) error {
		if verb == "promote" && instance == "web-0-g1" {
			s.Server.Kill(1, incustest.Mutating, false)
		}
		return nil
	}
	if _, err := s.Upgrade("1.1.0"); err == nil || s.Quorum.Leader != "web-0-g1" {
		s.T.Fatalf("the upgrade ended with %v and the leader %s, want it killed with the leader web-0-g1", err, s.Quorum.Leader)
	}
	s.Server.Revive()
	s.Quorum.Fail = nil
}

// expectLeader checks the leader, the App's instances, and that the cluster has three voters.
func (s *sim) expectLeader(leader, instances string) {
	s.T.Helper()
	s.Expect("afterwards", instances)
	if voters, _ := s.Quorum.CountVoters(); s.Quorum.Leader != leader || voters != 3 {
		s.T.Errorf("the leader is %s and the members are %s, want the leader %s and three voters", s.Quorum.Leader, s.Quorum.Has(), leader)
	}
}

// After a killed run, the new leader is still tagged as a candidate. The next apply returns to the old version.
func TestLeadingCandidateHandsOverIfItIsNotNeeded(t *testing.T) {
	withLeader(t, func(t *testing.T, s *sim) {
		// The engine updates the leader last, so the other replicas already have the new version.
		s.killBeforeTagging()
		for range 3 {
			if _, err := s.Upgrade("1.0.0"); err != nil {
				t.Errorf("an apply of the old version failed: %v", err)
			}
		}
		s.expectLeader("web-0-g0", "web-0-g0 active 1.0.0 Running; web-1-g2 active 1.0.0 Running; web-2-g2 active 1.0.0 Running → nothing")
	})
}

// A new leader fails within its settle time. The run is killed during the rollback, when the old instance is the leader again.
func TestKilledRollbackOfALeaderConverges(t *testing.T) {
	for next, want := range map[string][2]string{
		"1.1.0": {"web-0-g1", "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g1 active 1.1.0 Running → nothing"},
		"1.0.0": {"web-0-g0", "web-0-g0 active 1.0.0 Running; web-1-g2 active 1.0.0 Running; web-2-g2 active 1.0.0 Running → nothing"},
	} {
		t.Run("next apply "+next, func(t *testing.T) {
			withLeader(t, func(t *testing.T, s *sim) {
				promoted, back := false, false
				s.Quorum.Fail = func(verb, instance string) error {
					promoted = promoted || verb == "promote" && instance == "web-0-g1"
					if verb == "promote" && instance == "web-0-g0" && promoted && !back {
						back = true
						s.Server.Kill(1, incustest.Mutating, false)
					}
					return nil
				}
				healthy := s.Health
				s.Health = func(instance, version string, age time.Duration) error {
					if instance == "web-0-g1" && promoted && !back {
						return errors.New("no response")
					}
					return healthy(instance, version, age)
				}
				if _, err := s.Upgrade("1.1.0"); err == nil || !back {
					t.Fatalf("the run ended with %v, want it killed", err)
				}
				s.Server.Revive()
				s.Quorum.Fail = nil
				for range 3 {
					if _, err := s.Upgrade(next); err != nil {
						t.Errorf("an apply failed: %v", err)
					}
				}
				s.expectLeader(want[0], want[1])
			})
		})
	}
}

// After a killed run, the new leader is still tagged as a candidate. The next apply continues with it, but it is unhealthy.
func TestUnhealthyLeadingCandidateHandsOver(t *testing.T) {
	withLeader(t, func(t *testing.T, s *sim) {
		s.killBeforeTagging()
		healthy := s.Health
		s.Health = func(instance, version string, age time.Duration) error {
			if instance == "web-0-g1" {
				return errors.New("no response")
			}
			return healthy(instance, version, age)
		}
		_, err := s.Upgrade("1.1.0")
		if s.Quorum.Leader != "web-0-g0" || err == nil || strings.Contains(err.Error(), "could not be rolled back") {
			t.Errorf("the leader is %s, want web-0-g0; the upgrade ended with %v", s.Quorum.Leader, err)
		}
	})
}

// The run that removes a replica is killed after the replica has left the cluster. The next apply wants the replica again.
func TestReplicaThatLeftJoinsTheClusterAgain(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		s.Scaled(2)
		s.Quorum.Fail = func(verb, instance string) error {
			if verb == "leave" && instance == "web-2-g0" {
				s.Server.Kill(1, incustest.Mutating, false)
			}
			return nil
		}
		if _, err := s.Upgrade("1.0.0"); err == nil || !s.Server.Killed() {
			t.Fatalf("the run ended with %v, want it killed", err)
		}
		s.Server.Revive()
		s.Quorum.Fail = nil
		s.Scaled(3)
		w := s.To("1.0.0")
		w.Prior.Generations = map[string]int{"0": 0, "1": 0, "2": 0}
		result, err := s.Apply(t.Context(), rollouttest.ToUpdate(w))
		if voters, alive := s.Quorum.CountVoters(); err != nil || voters != 3 || alive != 3 {
			t.Errorf("after the next apply, the cluster has %d voters, %d of them running, want 3 running voters (error: %v; plan: %v): %s; %s",
				voters, alive, err, result.Plan.Describe(), s.Quorum.Has(), s.Has())
		}
	})
}

// A new member fails within its settle time. The rollback is killed after the new member has left the cluster and before its
// tags change. The tags still say that the new instance is active and the old one is replaced, but only the old one is a member.
func TestKilledRollbackKeepsOldMemberInCluster(t *testing.T) {
	for _, next := range []string{"1.1.0", "1.0.0"} {
		t.Run("next apply "+next, func(t *testing.T) {
			votingCluster(t, 3, func(t *testing.T, s *sim) {
				s.Quorum.Leader = "web-2-g0"
				promoted, gone := false, false
				s.Quorum.Fail = func(verb, instance string) error {
					promoted = promoted || verb == "promote" && instance == "web-0-g1"
					if verb == "leave" && instance == "web-0-g1" && !gone {
						gone = true
						s.Server.Kill(1, incustest.Mutating, false) // at the next change
					}
					return nil
				}
				healthy := s.Health
				s.Health = func(instance, version string, age time.Duration) error {
					if instance == "web-0-g1" && promoted && !gone {
						return errors.New("no response")
					}
					return healthy(instance, version, age)
				}
				_, err := s.Upgrade("1.1.0")
				if err == nil || !gone || !s.Server.Killed() {
					t.Fatalf("the upgrade ended with %v (left the cluster: %t, killed: %t), want it killed after web-0-g1 left", err, gone, s.Server.Killed())
				}
				s.Server.Revive()
				s.Quorum.Fail = func(verb, instance string) error {
					if verb == "leave" && instance == "web-0-g0" {
						if _, in := s.Quorum.Voters["web-0-g1"]; !in {
							t.Errorf("%s leaves the cluster although web-0-g1 is not a member: %v", instance, s.Quorum.Voters)
						}
					}
					return nil
				}
				_, err = s.Upgrade(next)
				left, _ := s.Quorum.CountVoters()
				if err != nil || left != 3 {
					t.Errorf("the next apply ended with %v and %d voters, want 3: %s; %s", err, left, s.Quorum.Has(), s.Has())
				}
			})
		})
	}
}

// The run is killed before it deletes the old leader, which then becomes the leader again. Deleting that instance is the only work left
// for the next apply.
func TestReplacedLeaderHandsOverIfNothingElseChanges(t *testing.T) {
	withLeader(t, func(t *testing.T, s *sim) {
		s.Quorum.Fail = func(verb, instance string) error {
			if verb == "leave" && instance == "web-0-g0" {
				s.Server.Kill(1, incustest.Mutating, false)
				return errors.New("killed")
			}
			return nil
		}
		if _, err := s.Upgrade("1.1.0"); err == nil {
			t.Fatal("the upgrade succeeded, want it killed")
		}
		s.Server.Revive()
		s.Quorum.Fail = nil
		s.Quorum.Leader = "web-0-g0"
		if _, err := s.Upgrade("1.1.0"); err != nil {
			t.Errorf("the next apply failed: %v", err)
		}
		s.expectLeader("web-0-g1", "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g1 active 1.1.0 Running → nothing")
	})
}
