package rollout_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// onThreeNodes runs a test on a simulated Incus cluster with the nodes m1, m2 and m3. The cluster group web contains m1 and m2.
func onThreeNodes(t *testing.T, test func(t *testing.T, s *sim)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 3, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("web", "m1", "m2"))
		s.Desired.Endpoint = nil
		test(t, s)
		for _, b := range s.Violations {
			t.Error(b)
		}
	})
}

// onEachNode runs a test on an App with one replica on each of the nodes m1, m2 and m3.
func onEachNode(t *testing.T, test func(t *testing.T, s *sim, created inventory.App)) {
	t.Helper()
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.perNode("m1", "m2", "m3")
		test(t, s, s.Must(s.Create()).App)
	})
}

func (s *sim) perNode(nodes ...string) {
	s.Desired.Replicas, s.Desired.Nodes = app.Replicas{PerNode: true}, nodes
}

// places returns the node and version of each instance, as "web-m1-g0@m1 1.0.0; …".
func (s *sim) places() string {
	var all []string
	for _, i := range s.Server.Instances() {
		all = append(all, i.Name+"@"+i.Location+" "+i.Config[app.KeyVersion])
	}
	return strings.Join(all, "; ")
}

func (s *sim) expectPlaces(what, want string) {
	s.T.Helper()
	if got := s.places(); got != want {
		s.T.Errorf("%s:\n got %s\nwant %s", what, got, want)
	}
}

// refreshAndApply refreshes the App's state and then applies a version, like terraform apply.
func (s *sim) refreshAndApply(version string, prior inventory.App) (rollout.Result, error) {
	s.T.Helper()
	w := s.To(version)
	observed, err := s.Observe(s.T.Context(), "web", prior)
	if err != nil {
		return rollout.Result{}, err
	}
	w.Prior.App, w.Prior.Generations = observed, map[string]int{}
	for key, m := range observed.Replicas {
		if m.Active != nil {
			w.Prior.Generations[key] = m.Active.Tags.Generation
		}
	}
	return s.Apply(s.T.Context(), rollouttest.ToUpdate(w))
}

// expectNoPlan checks that the plan is empty, both with and without m3 in the list of nodes.
func (s *sim) expectNoPlan(prior inventory.App) {
	s.T.Helper()
	for _, nodes := range [][]string{{"m1", "m2"}, {"m1", "m2", "m3"}} {
		s.perNode(nodes...)
		if result := s.Must(s.refreshAndApply("1.0.0", prior)); !result.Plan.Empty() {
			s.T.Errorf("with nodes %v the plan is %v, want none", nodes, result.Plan.Describe())
		}
	}
}

func TestPerNodePutsOneReplicaOnEachNode(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, _ inventory.App) {
		s.expectPlaces("created", "web-m1-g0@m1 1.0.0; web-m2-g0@m2 1.0.0; web-m3-g0@m3 1.0.0")
		node, _ := s.Server.Instance("web-m2-g0")
		if got := node.Config["environment.HOMELABOPS_NODE"]; got != "m2" {
			t.Errorf("web-m2-g0 has HOMELABOPS_NODE = %q, want m2", got)
		}
		s.Must(s.Upgrade("1.1.0"))
		s.expectPlaces("upgraded", "web-m1-g1@m1 1.1.0; web-m2-g1@m2 1.1.0; web-m3-g1@m3 1.1.0")
	})
}

func TestReplicasSpreadOverGroupAndKeepTheirNodes(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.Desired.Group = "web"
		s.MustCreate()
		s.expectPlaces("created", "web-0-g0@m1 1.0.0; web-1-g0@m2 1.0.0; web-2-g0@m1 1.0.0")
		s.Must(s.Upgrade("1.1.0"))
		s.expectPlaces("upgraded", "web-0-g1@m1 1.1.0; web-1-g1@m2 1.1.0; web-2-g1@m1 1.1.0")
	})
}

func TestReplicaOnOfflineNodeIsKept(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		s.Server.OfflineMember("m3")
		during, err := s.Observe(t.Context(), "web", created)
		must(t, err)
		lost := during.Replicas["m3"]
		if lost == nil || lost.Active == nil || lost.Active.Name != "web-m3-g0" || !lost.Active.Unreachable() || lost.Offline == "" {
			t.Fatalf("the replica on the offline node is observed as %+v", lost)
		}

		// A refresh must not cause changes.
		s.expectNoPlan(during)

		// An upgrade must update the replicas on the other nodes.
		result := s.Must(s.refreshAndApply("1.1.0", during))
		if len(result.Warnings) != 1 || !strings.Contains(result.Warnings[0].Text, `"m3"`) {
			t.Errorf("want one warning about m3, got %v", result.Warnings)
		}
		if kept := result.App.Replicas["m3"]; kept == nil || kept.Active == nil || kept.Active.Tags.Version != "1.0.0" {
			t.Errorf("the replica on the offline node is reported as %+v", kept)
		}

		// When the node is online again, the next apply must update its replica.
		s.Server.OnlineMember("m3")
		s.Must(s.refreshAndApply("1.1.0", result.App))
		s.expectPlaces("after the node's return", "web-m1-g1@m1 1.1.0; web-m2-g1@m2 1.1.0; web-m3-g1@m3 1.1.0")
	})
}

func TestPlanIsStaleIfItsNodeWentOffline(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		s.Server.OfflineMember("m3")
		w := s.To("1.1.0")
		w.Prior.App, w.Expected.Instances = created, map[string]string{"m1": "web-m1-g1", "m2": "web-m2-g1", "m3": "web-m3-g1"}
		s.Fails(s.Apply(t.Context(), rollouttest.ToUpdate(w))).As(rollout.ErrStale, "node m3 can't be reached (offline)", "bring its node back")
	})
}

// The API shows an instance without its configuration, so the engine can't read the instance's tags.
func TestHiddenInstanceIsNotCreatedAgain(t *testing.T) {
	for name, passes := range map[string]bool{"temporarily": true, "permanently": false} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Desired.Endpoint = nil
				s.MustCreate()
				was, _ := s.Server.Instance("web-g0")
				show := func(status string, config map[string]string) {
					if err := s.Server.Edit("web-g0", func(i *incus.Instance) { i.Status, i.Config = status, config }); err != nil {
						t.Error(err)
					}
				}
				show(incus.StatusError, nil)
				if passes {
					go func() {
						time.Sleep(time.Second)
						show(incus.StatusRunning, was.Config)
					}()
				}
				_, err := s.Upgrade("1.0.0")
				if passes && err != nil || !passes && !errors.Is(err, inventory.ErrRefused) {
					t.Errorf("the upgrade ended with %v, want an error only if the instance stays hidden", err)
				}
				if names := s.Server.Names(); len(names) != 1 {
					t.Errorf("the instances are %v, want only web-g0", names)
				}
			})
		})
	}
}

func TestUpdateIsRefusedIfOfflineNodesIsFail(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		s.Server.OfflineMember("m3")
		s.Desired.OfflineNodes = plan.FailOffline
		before := s.Server.Count(incustest.Mutating)
		s.Fails(s.refreshAndApply("1.1.0", created)).As(inventory.ErrRefused, "m3")
		if n := s.Server.Count(incustest.Mutating) - before; n != 0 {
			t.Errorf("%d API calls changed something, want none", n)
		}
	})
}

// The new version is unhealthy, and a node goes offline during the update. The replicas on the other nodes must roll back, and the
// run must not wait for the offline node.
func TestRollbackDoesNotWaitForOfflineNode(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		time.AfterFunc(4*time.Second, func() { s.Server.OfflineMember("m3") })
		began := time.Now()
		s.Fails(s.refreshAndApply("2.0.0", created)).As(rollout.ErrRollbackFailed, `Replica "m3" could not be rolled back`)
		if took := time.Since(began); took > s.Desired.Rollout.HealthyDeadline+time.Minute {
			t.Errorf("the run took %s with a healthy deadline of %s", took, s.Desired.Rollout.HealthyDeadline)
		}
		s.Server.OnlineMember("m3")
		s.expectPlaces("when the node is back", "web-m1-g0@m1 1.0.0; web-m2-g0@m2 1.0.0; web-m3-g0@m3 1.0.0; web-m3-g1@m3 2.0.0")
		s.Must(s.refreshAndApply("1.0.0", created))
		s.expectPlaces("after the next apply", "web-m1-g0@m1 1.0.0; web-m2-g0@m2 1.0.0; web-m3-g0@m3 1.0.0")
	})
}

func TestReplicaOfEvacuatedNodeIsKept(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		s.Server.SetMemberStatus("m3", "Evacuated")
		must(t, s.Server.Edit("web-m3-g0", rollouttest.Relocate("m1")))
		// The replica of m3 now runs on m1 and must stay there.
		s.expectNoPlan(created)
		s.Must(s.refreshAndApply("1.1.0", created))
		s.expectPlaces("upgraded", "web-m1-g1@m1 1.1.0; web-m2-g1@m2 1.1.0; web-m3-g0@m1 1.0.0")
		s.Server.OnlineMember("m3")
		s.Must(s.refreshAndApply("1.1.0", created))
		s.expectPlaces("after the node's return", "web-m1-g1@m1 1.1.0; web-m2-g1@m2 1.1.0; web-m3-g1@m3 1.1.0")
	})
}

func TestRemovedNodeRemovesItsReplica(t *testing.T) {
	onEachNode(t, func(t *testing.T, s *sim, created inventory.App) {
		s.perNode("m1", "m2")
		result := s.Must(s.refreshAndApply("1.0.0", created))
		if steps := result.Plan.Describe(); !slices.Equal(steps, []string{"scale down: delete web-m3-g0"}) {
			t.Errorf("the plan is %v, want only the removal of web-m3-g0", steps)
		}
		s.expectPlaces("afterwards", "web-m1-g0@m1 1.0.0; web-m2-g0@m2 1.0.0")
	})
}

func TestJoinedNodeAddsOneReplica(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.perNode("m1", "m2")
		created := s.Must(s.Create())
		s.perNode("m1", "m2", "m3")
		result := s.Must(s.refreshAndApply("1.0.0", created.App))
		if steps := result.Plan.Describe(); len(steps) != 1 || !strings.Contains(steps[0], "create web-m3-g0") {
			t.Errorf("the plan is %v, want only the creation of web-m3-g0", steps)
		}
	})
}

func TestInstanceMovedByHandIsNotDrift(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, s *sim) {
		s.Desired.Group = "web"
		created := s.Must(s.Create())
		must(t, s.Server.Edit("web-0-g0", rollouttest.Relocate("m2")))
		result := s.Must(s.refreshAndApply("1.0.0", created.App))
		if !result.Plan.Empty() || result.App.Replicas["0"].Active.Node != "m2" {
			t.Errorf("the plan is %v and the replica is on %s, want no plan and node m2", result.Plan.Describe(), result.App.Replicas["0"].Active.Node)
		}
	})
}

func TestUnknownNodeAndGroupAreRefused(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(s *sim)
		text   string
	}{
		"node":  {func(s *sim) { s.perNode("m1", "m9") }, `node "m9" of replica "m9" is not known to the server: its nodes are m1, m2, m3`},
		"group": {func(s *sim) { s.Desired.Group = "edge" }, `cluster group "edge" has no node`},
	} {
		t.Run(name, func(t *testing.T) {
			onThreeNodes(t, func(t *testing.T, s *sim) {
				tc.change(s)
				if _, err := s.Create(); !errors.Is(err, inventory.ErrRefused) || !strings.Contains(err.Error(), tc.text) {
					t.Errorf("want %q, got: %v", tc.text, err)
				}
			})
		})
	}
}
