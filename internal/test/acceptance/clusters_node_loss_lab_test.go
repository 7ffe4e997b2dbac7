//go:build lab

package acceptance_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// refreshTime is the longest that a plan without changes may take, even right after a node was lost.
const refreshTime = 25 * time.Second

// newAgents returns a scene on its own cluster with an agent on each node.
func newAgents(t *testing.T) *scene {
	t.Helper()
	s := newPrivateScene(t, "agent/1.0.0", "agent/1.1.0")
	s.write(agents("agent", "agent/1.0.0"))
	s.apply()
	return s
}

// follower returns a node that the test can take down: it is not the leader, and the provider does not connect to it.
func (s *scene) follower() string {
	s.t.Helper()
	leader, err := s.Leader(s.t.Context())
	s.do(err)
	if leader == "m3" {
		return "m2"
	}
	return "m3"
}

func (s *scene) waitUntilOffline(node string) {
	s.t.Helper()
	for start := time.Now(); ; time.Sleep(200 * time.Millisecond) {
		statuses, err := s.Statuses(s.t.Context())
		s.do(err)
		if slices.ContainsFunc(statuses, func(m lab.MemberStatus) bool { return m.Name == node && m.Status == "Offline" }) {
			s.timed("offline", start)
			return
		}
		if time.Since(start) > time.Minute {
			s.t.Fatalf("%s is not offline", node)
		}
	}
}

// lose causes a fault on a node. It checks that plans are empty right after the fault and when the node is offline.
func (s *scene) lose(node string, fault func(string) error) {
	s.t.Helper()
	s.do(fault(node))
	first := s.settled("right after the fault")
	s.t.Logf("plan right after the fault: %.1f s", first.Took.Seconds())
	s.waitUntilOffline(node)
	out := s.settled("with the node offline")
	s.t.Logf("plan with the node offline: %.1f s", out.Took.Seconds())
	if took := max(first.Took, out.Took); took > refreshTime {
		s.t.Errorf("a plan took %s, want at most %s", took, refreshTime)
	}
	if !words("is skipped").MatchString(out.Text) {
		s.t.Errorf("no warning about %s:\n%s", node, out.Text)
	}
}

// endFault brings the node back.
func (s *scene) endFault(node string) {
	s.t.Helper()
	start := time.Now()
	s.do(s.Start(s.t.Context(), node))
	s.timed("online again", start)
}

func TestLabClusterReplicaOfALostNodeIsKeptAndUpdatedOnItsReturn(t *testing.T) {
	t.Parallel()
	s := newAgents(t)
	frozen := s.follower()
	s.lose(frozen, s.Freeze)
	s.endFault(frozen)
	s.settled("after the return of the frozen node")

	cut := s.follower()
	s.lose(cut, func(node string) error { return s.Cut(t.Context(), node) })
	s.endFault(cut)
	s.settled("after the return of the disconnected node")

	lost := s.follower()
	s.lose(lost, s.Kill)

	s.write(agents("agent", "agent/1.1.0", `offline_nodes = "fail"`))
	s.refused(`offline_nodes is "fail"`)
	s.write(agents("agent", "agent/1.1.0"))
	start := time.Now()
	out := s.apply()
	s.timed("upgrade of the other two", start)
	if !words("Replica skipped").MatchString(out.Text) {
		t.Errorf("no warning about %s:\n%s", lost, out.Text)
	}
	if replicas := s.replicas("agent"); strings.Count(replicas, " 1.1.0 running") != 2 || !strings.Contains(replicas, lost+": agent-"+lost+"-g0@"+lost+" 1.0.0 unreachable") {
		t.Errorf("the replicas are %s", replicas)
	}
	s.settled("after the upgrade of the others")

	s.endFault(lost)
	s.expectChanges("after the return", "agent ~"+lost)
	s.apply()
	s.checkIdentity("1.1.0", 1, lab.FoundingMembers...)
	s.settled("after the update of the remaining replica")
}

func TestLabClusterKeepsItsReplicasWithoutQuorumAndInAnEvacuation(t *testing.T) {
	t.Parallel()
	s := newAgents(t)
	keepsStateWithoutQuorum(t, s)
	keepsReplicaOfEvacuatedNode(t, s)
}

func keepsStateWithoutQuorum(t *testing.T, s *scene) {
	for _, node := range []string{"m2", "m3"} {
		s.do(s.Kill(node))
	}
	start := time.Now()
	s.refused("Cluster has no quorum")
	s.timed("plan without quorum", start)
	s.write(strings.Replace(agents("agent", "agent/1.0.0"), "data.homelabops_nodes.all.names", `["m1", "m2", "m3"]`, 1) + `data "homelabops_server" "this" {}`)
	start = time.Now()
	out, err := s.w.Plan(t.Context())
	if err != nil || out.Code != 1 || strings.Count(out.Text, "Cluster has no quorum") != 3 {
		t.Errorf("plan: %v, code %d, want the same error from the App and the two data sources\n%s", err, out.Code, out.Text)
	}
	s.timed("plan of an App without the data source", start)
	for _, node := range []string{"m2", "m3"} {
		s.do(s.Start(t.Context(), node))
	}
	s.write(agents("agent", "agent/1.0.0"))
	s.settled("after the return")
	s.checkIdentity("1.0.0", 0, lab.FoundingMembers...)
}

func keepsReplicaOfEvacuatedNode(t *testing.T, s *scene) {
	lost := s.follower()
	start := time.Now()
	s.do(s.Evacuate(t.Context(), lost))
	s.timed("evacuation", start)
	s.settled("after the evacuation")
	online := strings.Replace(agents("agent", "agent/1.0.0"), `"all" {}`, `"all" { status = "online" }`, 1)
	s.write(online)
	s.expectChanges("with the list of online nodes", "agent") // only the "nodes" argument changes; the replicas don't
	s.write(agents("agent", "agent/1.1.0"))
	s.apply()
	if replicas := s.replicas("agent"); strings.Count(replicas, " 1.1.0 running") != 2 || !strings.Contains(replicas, "agent-"+lost+"-g0@") {
		t.Errorf("the replicas are %s", replicas)
	}
	s.settled("after the upgrade of the others")

	start = time.Now()
	s.do(s.Restore(t.Context(), lost))
	s.timed("restoration", start)
	s.expectChanges("after the restoration", "agent ~"+lost)
	s.apply()
	s.checkIdentity("1.1.0", 1, lab.FoundingMembers...)
	s.settled("after the update of the remaining replica")
}
