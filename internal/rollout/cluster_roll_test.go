package rollout_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// votingCluster runs a test on an App whose replicas are voting members of a simulated cluster.
func votingCluster(t *testing.T, replicas int, test func(t *testing.T, s *sim)) {
	t.Helper()
	bubble(t, replicas, func(t *testing.T, s *sim) {
		s.Clustered(replicas)
		s.MustCreate()
		s.Quorum.Guard = true
		test(t, s)
	})
}

const (
	clusterOld = "web-0-g0 active 1.0.0 Running; web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → nothing"
	clusterNew = "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g1 active 1.1.0 Running → nothing"
)

func (s *sim) volumes() string {
	var names []string
	for _, v := range s.Server.Volumes() {
		names = append(names, v.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestClusterIsFormedAndUpdatedOneByOne(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		s.Expect("after its creation", clusterOld)
		s.Quorum.Leader = "web-1-g0"
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the upgrade", clusterNew)
		if want := []string{"web-0-g1", "web-2-g1", "web-1-g1"}; !slices.Equal(s.Quorum.Promotions, want) {
			t.Errorf("replicas were updated in the order %v, want %v", s.Quorum.Promotions, want)
		}
		if got, want := s.Quorum.Has(), "[web-0-g1 votes web-1-g1 votes web-2-g1 votes]"; got != want {
			t.Errorf("cluster members: %s, want %s", got, want)
		}
		if got, want := s.volumes(), "web-0-data-g1 web-1-data-g1 web-2-data-g1"; got != want {
			t.Errorf("volumes: %s, want %s", got, want)
		}
	})
}

func TestFailedCandidateLeavesClusterBeforeDeletion(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		_, err := s.Upgrade("2.0.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, rollout.ErrGate) {
			t.Fatalf("the upgrade ended with %v, want a health check timeout and a rollback", err)
		}
		s.Expect("after the failed upgrade", clusterOld)
		if got, want := s.Quorum.Has(), "[web-0-g0 votes web-1-g0 votes web-2-g0 votes]"; got != want {
			t.Errorf("cluster members: %s, want %s", got, want)
		}
		if got, want := s.volumes(), "web-0-data-g0 web-1-data-g0 web-2-data-g0"; got != want {
			t.Errorf("volumes: %s, want %s", got, want)
		}
	})
}

func TestClusterRolloutStopsAtFailedReplica(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		s.Quorum.Fail = func(verb, instance string) error {
			if verb == "promote" && instance == "web-1-g1" {
				return errors.New("not in sync")
			}
			return nil
		}
		s.Quorum.Leader = "web-2-g0"
		_, err := s.Upgrade("1.1.0")
		if err == nil {
			t.Fatal("the upgrade succeeded, want an error")
		}
		for _, want := range []string{"not in sync", `Replica "0" runs version 1.1.0 (web-0-g1)`, `Replica "1" runs version 1.0.0 (web-1-g0), as before`, `Replica "2" runs version 1.0.0 (web-2-g0), as before`} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("the error does not contain %q:\n%v", want, err)
			}
		}
		s.Expect("after the stop", "web-0-g1 active 1.1.0 Running; web-1-g0 active 1.0.0 Running; web-2-g0 active 1.0.0 Running → nothing")
		s.Quorum.Fail = nil
		s.Must(s.Upgrade("1.1.0"))
		s.Expect("after the next apply", "web-0-g1 active 1.1.0 Running; web-1-g1 active 1.1.0 Running; web-2-g1 active 1.1.0 Running → nothing")
	})
}

func TestFailedLeaderReturnsLeadershipBeforeDeletion(t *testing.T) {
	votingCluster(t, 1, func(t *testing.T, s *sim) {
		promoted := false
		s.Quorum.Fail = func(verb, instance string) error {
			promoted = promoted || verb == "promote" && instance == "web-g1"
			return nil
		}
		healthy := s.Health
		s.Health = func(instance, version string, age time.Duration) error {
			if instance == "web-g1" && promoted {
				return errors.New("no response")
			}
			return healthy(instance, version, age)
		}
		_, err := s.Upgrade("1.1.0")
		if !errors.Is(err, rollout.ErrRolledBack) || !errors.Is(err, rollout.ErrSettle) {
			t.Fatalf("the upgrade ended with %v, want a failure within the settle time and a rollback", err)
		}
		s.Expect("after the rollback", "web-g0 active 1.0.0 Running → nothing")
		if s.Quorum.Leader != "web-g0" || s.Quorum.Has() != "[web-g0 votes]" {
			t.Errorf("the leader is %s and the members are %s, want only web-g0", s.Quorum.Leader, s.Quorum.Has())
		}
	})
}

func TestClusterScalesOneReplicaAtATime(t *testing.T) {
	votingCluster(t, 1, func(t *testing.T, s *sim) {
		for _, step := range []struct {
			replicas int
			want     string
		}{
			{3, "[web-1-g0 votes web-2-g0 votes web-g0 votes]"},
			{5, "[web-1-g0 votes web-2-g0 votes web-3-g0 votes web-4-g0 votes web-g0 votes]"},
			{3, "[web-1-g0 votes web-2-g0 votes web-g0 votes]"},
			{1, "[web-g0 votes]"},
		} {
			s.Scaled(step.replicas)
			if _, err := s.Apply(t.Context(), rollouttest.ToUpdate(s.Desired)); err != nil {
				t.Fatalf("scaling to %d replicas failed: %v", step.replicas, err)
			}
			if got := s.Quorum.Has(); got != step.want {
				t.Errorf("cluster members with %d replicas: %s, want %s", step.replicas, got, step.want)
			}
		}
	})
}

func TestDeadMemberIsRemovedBeforeItIsReplaced(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		s.Server.Remove("web-1-g0")
		w := s.Desired
		w.Prior.Generations = map[string]int{"0": 0, "1": 0, "2": 0}
		s.Must(s.Apply(t.Context(), rollouttest.ToUpdate(w)))
		if got, want := s.Quorum.Has(), "[web-0-g0 votes web-1-g1 votes web-2-g0 votes]"; got != want {
			t.Errorf("cluster members: %s, want %s", got, want)
		}
	})
}

func TestDeadMembersAreRemovedIfTheAppShrinks(t *testing.T) {
	votingCluster(t, 5, func(t *testing.T, s *sim) {
		s.Server.Remove("web-3-g0")
		s.Server.Remove("web-4-g0")
		s.Scaled(3)
		s.Desired.Prior.Generations = map[string]int{"0": 0, "1": 0, "2": 0, "3": 0, "4": 0}
		s.Must(s.Upgrade("1.0.0"))
		if got, want := s.Quorum.Has(), "[web-0-g0 votes web-1-g0 votes web-2-g0 votes]"; got != want {
			t.Errorf("cluster members: %s, want %s", got, want)
		}
	})
}

func TestUpgradeIsRefusedIfAVoterIsDown(t *testing.T) {
	votingCluster(t, 3, func(t *testing.T, s *sim) {
		s.Quorum.Voters["elsewhere"] = true // a dead voter outside the App; if we stopped one of the App's instances, the run would restart it
		before := len(s.Server.Names())
		s.Quorum.Fail = func(verb, instance string) error { t.Errorf("unexpected %s of %s", verb, instance); return nil }
		w := s.To("1.1.0")
		refused := s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(w)))
		refused.As(inventory.ErrRefused, "4 voters, 3 of them running")
		if errors.Is(refused.Err, rollout.ErrRolledBack) {
			t.Errorf("the refusal is reported as a rollback: %v", refused.Err)
		}
		if after := len(s.Server.Names()); after != before {
			t.Errorf("%d instances, want %d as before", after, before)
		}
	})
}

func TestFailedDrainIsNotReportedAsARollback(t *testing.T) {
	votingCluster(t, 1, func(t *testing.T, s *sim) {
		budget := errors.New("a disruption budget allows nothing")
		s.Quorum.Fail = func(verb, _ string) error { return map[string]error{"leave": budget}[verb] }
		for try := range 2 {
			if _, err := s.Upgrade("1.1.0"); !errors.Is(err, budget) || errors.Is(err, rollout.ErrRolledBack) {
				t.Errorf("apply %d: want the error of the drain without a rollback, got: %v", try+1, err)
			}
		}
	})
}

// TestEveryCallOfAClusterRolloutMayFail is TestEveryCallMayFail for an App whose instances form a cluster.
func TestEveryCallOfAClusterRolloutMayFail(t *testing.T) {
	ready := func(s *sim) {
		s.Clustered(3)
		s.MustCreate()
		s.Quorum.Guard = true
	}
	everyCall(t, []scenario{
		{"cluster, upgrade", ready, upgradeTo("1.1.0"), thenTo("1.1.0"), clusterNew},
		{"cluster, failing upgrade, then the old version again", ready, upgradeTo("2.0.0"), thenTo("1.0.0"), clusterOld},
	})
}

// TestScaleDownOfClusterHasNoVolumeProblem checks a plan that removes one of three replicas. The volume of that replica is
// local to its node, but the remaining replicas have copies of the data.
func TestScaleDownOfClusterHasNoVolumeProblem(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.Clustered(3)
		s.MustCreate()
		s.Scaled(2)
		observed, err := s.Observe(t.Context(), "web", inventory.App{})
		if err != nil {
			t.Fatal(err)
		}
		problems, err := s.Problems(rollouttest.ToUpdate(s.Desired), observed)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range problems {
			t.Errorf("unexpected problem %q: %v", p.WarningTitle, p.Err)
		}
	})
}

// TestClusterThatShrinksToOneReplicaSwitchesOver uses an App type whose updates cause downtime only with a single replica. All three
// replicas are still running when this update starts, so there must be no downtime.
func TestClusterThatShrinksToOneReplicaSwitchesOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, s *sim) {
		s.Quorum.TypeClass, s.Quorum.ClassOfOne = app.Asymmetric, app.ExclusiveHolder
		s.Clustered(3)
		s.MustCreate()
		s.Quorum.Guard = true
		s.Scaled(1)
		result, err := s.Upgrade("1.1.0")
		if err != nil {
			t.Fatal(err)
		}
		if result.Plan.Strategy != plan.Switchover || result.Plan.Downtime != "" {
			t.Errorf("the plan is %s with downtime %q, want a switchover without downtime", result.Plan.Strategy, result.Plan.Downtime)
		}
		s.Expect("afterwards", "web-g1 active 1.1.0 Running → nothing")
	})
}

func TestRollbackSwitchesTheEndpointBeforeTheMemberLeaves(t *testing.T) {
	bubble(t, 1, func(t *testing.T, s *sim) {
		endpoint := s.Desired.Endpoint
		s.Clustered(1)
		s.Desired.Endpoint = endpoint
		s.MustCreate()
		s.Quorum.Guard = true
		promoted, left := false, false
		s.Quorum.Fail = func(verb, _ string) error {
			promoted = promoted || verb == "promote"
			if verb == "leave" {
				left = true
				s.Expect("when web-g1 leaves", "web-g0 active 1.0.0 Running; web-g1 candidate 1.1.0 Running → web-g0")
			}
			return nil
		}
		s.Health = func(instance, _ string, _ time.Duration) error {
			if instance == "web-g1" && promoted {
				return errors.New("no response")
			}
			return nil
		}
		if _, err := s.Upgrade("1.1.0"); !errors.Is(err, rollout.ErrSettle) || !left {
			t.Fatalf("got %v and left = %t, want a failure within the settle time and a member that left", err, left)
		}
	})
}
