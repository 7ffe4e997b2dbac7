package clusters_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/backuptest"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// onServerAndCluster runs a test with the same file on both.
func onServerAndCluster(t *testing.T, test func(*testing.T, func(*testing.T) *Shop)) {
	t.Parallel()
	for name, options := range map[string][]incustest.Option{"one server": nil, "three nodes": HomeCluster} {
		t.Run(name, func(t *testing.T) {
			test(t, func(t *testing.T) *Shop {
				s := NewSwarm(t, options...)
				s.MustApply(s.Config)
				return s
			})
		})
	}
}

func TestSwarmFileUsesAllNodes(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.AppliesWith(s.Config, "Placement", "db on m2", "web on m1, m2, m3", "Local volumes are on m2")
	s.Runs("shop-agent-m1@m1 shop-agent-m2@m2 shop-agent-m3@m3 shop-db@m2 shop-proxy@m1 shop-web-0@m2 shop-web-1@m1 shop-web-2@m3")
	s.MustBeSettled(s.Config)
	s.Resolves("shop-proxy", "tasks.web", "shop-web-0", "shop-web-1", "shop-web-2")
	s.Resolves("shop-web-2", "agent", "shop-agent-m1", "shop-agent-m2", "shop-agent-m3")
	s.Resolves("shop-agent-m3", "db", "shop-db")
	s.Resolves("shop-proxy", "db")
	if got := s.LaunchOf("shop-web-1").Variables; got["SLOT"] != "2" || got["GREETING"] != "" {
		t.Errorf("the second replica gets %v", got)
	}
	if lxc := s.ConfigOf("shop-agent-m3")["raw.lxc"]; !strings.Contains(lxc, "lxc.uts.name = m3") {
		t.Errorf("the agent has %s", lxc)
	}
	listeners := map[string]bool{}
	for _, i := range s.Incus.Instances() {
		listen := i.Devices["tunnel"]["listen"]
		if listeners[listen] {
			t.Errorf("two links listen at %s", listen)
		}
		listeners[listen] = listen != ""
		if key := i.Config[app.KeyLinkKey]; key != "" && strings.Contains(s.State.String()+string(s.Private), key) {
			t.Errorf("the state has the key of %s", i.Name)
		}
	}

	t.Log("others reach it from any node")
	door := s.Beside("door", "services:\n  proxy: {SERVICE, restart: always}\nnetworks: {default: {name: edge}}\n")
	door.MustApply(door.On("m3"))
	s.Resolves("door-proxy", "web", "shop-web-0", "shop-web-1", "shop-web-2")
	s.Expect("services.web.host", "shop-web")
	s.Resolves("door-proxy", "shop-web", "shop-web-0", "shop-web-1", "shop-web-2")
	client := s.App()
	client.MustApply(Counted(2, Values{"upstreams": Values{"db": Values{"app": "shop-db"}}}))
	for _, r := range []*TestResource{client, door.TestResource, s.TestResource} {
		s.MustNot("destroy", r.Destroy())
	}
	s.Has()
	s.HasBridges(0)
}

func TestRollingUpdateKeepsAReplicaInTheNameAndStopsNoOtherService(t *testing.T) {
	onServerAndCluster(t, func(t *testing.T, running func(*testing.T) *Shop) {
		s := running(t)
		db, _ := s.Incus.Instance("shop-db")
		exec := s.Incus.OnExec
		s.Incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
			config, found := s.ConfigOf(c.Instance), s.Incus.Resolve("shop-proxy", "web")
			if len(found) != 3 || (config[app.KeyPhase] == string(app.Candidate) && slices.Contains(found, c.Instance)) {
				t.Errorf("during a check of %s, the proxy finds %v", c.Instance, found)
			}
			if config[app.KeyReplica] == "0" { // the bad version fails only at the second replica
				return incus.ExecResult{}, nil
			}
			return exec(ctx, c)
		}
		s.AppliesWith(s.Tag("1.1.0"), "Rolling update", "no restore point")
		s.Expect("rollout_plan.strategy", "rolling")
		s.Answers(3, "1.1.0")
		Says(t, s.Apply(s.Tag("2.0.0-bad")), "Rolled back", BadVersion)
		s.Answers(3, "1.1.0")
		s.MustBeSettled(s.Tag("1.1.0"))
		s.Incus.OnExec = exec
		for _, count := range []int{5, 1, 2} {
			s.MustApply(With(s.Config, "variables", Values{"TAG": "1.1.0", "REPLICAS": fmt.Sprint(count)}))
			s.Answers(count, "1.1.0")
		}
		if now, _ := s.Incus.Instance("shop-db"); !now.LastUsedAt.Equal(db.LastUsedAt) {
			t.Error("the database was restarted")
		}
	})
}

func TestRollingUpdateConvergesAfterAKill(t *testing.T) {
	onServerAndCluster(t, func(t *testing.T, running func(*testing.T) *Shop) {
		for _, then := range sample.Few(t, 1, []string{"1.0.0", "1.1.0"}) {
			t.Run("then to "+then, func(t *testing.T) {
				AfterEachWrite(t, LongStory, running, func(s *Shop, write int) bool {
					if !s.KilledAt(write, s.Tag("1.1.0")) {
						return true
					}
					if len(s.Incus.Resolve("shop-proxy", "web")) < 3 {
						s.T.Errorf("after the kill, the proxy finds %v", s.Incus.Resolve("shop-proxy", "web"))
					}
					s.MustNot("refresh", s.Refresh())
					s.MustApply(s.Tag(then))
					s.Answers(3, then)
					s.MustBeSettled(s.Tag(then))
					return false
				})
			})
		}
	})
}

func TestReplicasShareDataOnlyIfTheUserSaysWhy(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.Write("compose.yaml", strings.Replace(SwarmFile, "    networks: [front, back]", "    networks: [front, back]\n    volumes: [./uploads:/uploads]", 1))
	Says(t, s.Apply(s.Config), "Invalid Compose project", "share_safe")
	s.Write("uploads/readme", "first")
	s.Config = With(s.Config, "overrides", Values{"web": Values{"share_safe": "each upload is a new file"}})
	s.AppliesWith(s.Config, "Placement", "web on m2.")
	s.Sees("shop-web-1", "/uploads/readme", "first")
	s.Appends("shop-web-0", "/uploads/a", "a")
	s.AppliesWith(s.Tag("1.1.0"), "Rolling update")
	s.Sees("shop-web-2-g1", "/uploads/a", "a")
}

func TestPlanSaysWhyAnUpdateDoesNotRoll(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t)
	s.MustApply(s.Config)
	s.Write("compose.yaml", strings.Replace(SwarmFile, "postgres:17", "postgres:17\n    environment: {MORE: x}", 1))
	s.AppliesWith(s.Tag("1.1.0"), "Update doesn't roll", "service db changes too")
	s.Expect("rollout_plan.strategy", "recreate")
	s.Answers(3, "1.1.0")
	s.MustBeSettled(s.Tag("1.1.0"))
}

func TestPlacementThatCanNotWorkIsRefusedInThePlan(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	for constraint, text := range map[string]string{
		"node.labels.disk == ssd": "none of m1, m2, m3 meets the constraints (node.labels.disk == ssd)",
		"engine.labels.os == x":   "has an unknown key",
		"node.role = manager":     "is not KEY == VALUE",
	} {
		Says(t, s.Plan(With(s.Config, "variables", Values{"DB": constraint})).Diagnostics, "Change refused", text)
	}
	s.Write("compose.yaml", strings.Replace(SwarmFile, "update_config: {order: start-first}", "placement: {max_replicas_per_node: 1}", 1))
	Says(t, s.Plan(With(s.Config, "variables", Values{"REPLICAS": "4"})).Diagnostics, "Change refused", "has 4 replicas, but only 3 fit")
	s.Write("compose.yaml", strings.Replace(SwarmFile, "deploy: {mode: global}", "deploy: {mode: global}\n    volumes: [./state:/state]", 1))
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", `"agent" needs several nodes, but local data keeps it on one`)
	s.Write("compose.yaml", SwarmFile)
	s.Incus.EditMember("m3", func(m *incus.ClusterMember) { m.Architecture = "aarch64" })
	Says(t, s.Plan(s.Config).Diagnostics, "Change refused", "m3 (aarch64)", "node.platform.arch == x86_64")
	s.Has()
}

func TestLabelMovesTheDataOfAStackWithoutANode(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.MustApply(s.Config)
	s.Appends("shop-db", Rows, "a")
	s.Incus.EditMember("m3", func(m *incus.ClusterMember) { m.Config["user.disk"] = "SSD" })
	s.MustNot("refresh", s.Refresh())
	s.Config = With(s.Config, "variables", Values{"DB": "node.labels.disk == ssd"})
	s.AppliesWith(s.Config, "Data moves", "from node m2 to m3")
	s.Sees("shop-db", Rows, "a")
	s.Resolves("shop-agent-m1", "db", "shop-db")
	s.MustApply(s.On("m1"))
	s.Runs("shop-agent@m1 shop-db@m1 shop-proxy@m1 shop-web-0@m1 shop-web-1@m1 shop-web-2@m1")
	s.Answers(3, "1.0.0")
	s.MustBeSettled(s.On("m1"))
	s.MustApply(s.Config)
	s.Expect("services.web.nodes", "[m1; m2; m3]")
	s.Sees("shop-db", Rows, "a")
}

func TestNodeThatJoinsGetsItsLinksAndItsGlobalReplica(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.MustApply(s.Config)
	planned := s.Plan(s.Tag("1.1.0"))
	s.Incus.JoinMember("m4")
	Says(t, s.CarryOut(planned), "Change refused", "node m4 was no member when the plan was made")
	s.MustNot("refresh", s.Refresh())
	s.MustApply(s.Config)
	s.Expect("rollout_plan.services.agent", "scale to 4")
	s.Resolves("shop-agent-m4-g0", "db", "shop-db")
	s.MustBeSettled(s.Config)
}

func TestLinksThatHearNothingFailTheApplyBeforeAnyServiceChanges(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.Incus.CutOff = "m3"
	Says(t, s.Apply(s.Config), "Apply failed", "hears nothing from", "allow the UDP ports 51821 to 51999")
	s.Has()
	s.HasBridges(0)
}

func TestApplyRepairsALinkThatIsGoneOrOfAnotherBuild(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.MustApply(s.Config)
	links := slices.DeleteFunc(s.Incus.Names(), func(name string) bool { return !strings.HasSuffix(name, "-link-m3") })
	s.Incus.Remove(links[0])
	s.Edit(links[1], func(i *incus.Instance) { i.Config[app.KeyLinkBuild], i.Config[app.KeySpec] = "earlier", "earlier" })
	s.Edit(links[2], func(i *incus.Instance) { i.Status = incus.StatusStopped })
	s.MustNot("refresh", s.Refresh())
	s.Expect("network_status", "drifted")
	s.MustApply(s.Config)
	s.Expect("rollout_plan.summary", "#2: no service changes")
	s.Answers(3, "1.0.0")
	s.Resolves("shop-agent-m3", "db", "shop-db")
	s.MustBeSettled(s.Config)
}

func TestStackWithoutANodeIsBackedUpRehearsedAndOutlivesTheNodeOfItsData(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Config = BackedUp(s.Config)
	s.MustApply(s.Config)
	s.Appends("shop-db", Rows, "a")
	s.PassUntil(3, 30)
	s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-m2"))
	rehearsed := With(s.Tag("2.0.0-bad"), "rollout", Values{"rehearse": true, "healthy_deadline": "30s", "min_healthy_time": "1s"})
	Says(t, s.Apply(rehearsed), "Rehearsal failed")
	s.HasNoSandbox()

	s.Incus.OfflineMember("m2")
	s.MustBeSettled(s.Config)
	Mentions(t, s.Plan(s.Config).Diagnostics, "node m2, which runs agent, db, web, is offline")
	s.Expect("services.proxy.status", "running")
	elsewhere := With(s.Config, "variables", Values{"DB": "node.hostname == m3"})
	s.Write("compose.yaml", strings.NewReplacer(
		"mode: global", "mode: global, placement: {constraints: [node.hostname != m2]}",
		"update_config:", "placement: {constraints: [node.hostname != m2]}, update_config:").Replace(SwarmFile))
	Says(t, s.Plan(elsewhere).Diagnostics, "Change refused", "backup.restore")
	s.Config = BackedUp(elsewhere, "restore", "latest")
	s.MustApply(s.Config)
	s.Sees("shop-db-on-m3", Rows, "a")
	s.Resolves("shop-agent-m1", "db", "shop-db-on-m3")
	s.Answers(3, "1.0.0")
	s.MustBeSettled(s.Config)

	s.Incus.OnlineMember("m2") // it was only cut off
	s.Resolves("shop-agent-m1", "db", "shop-db-on-m3")
	s.MustNot("refresh", s.Refresh())
	s.AppliesWith(s.Config, "Old copy is deleted")
	s.MustBeSettled(s.Config)
}

func TestEachKeyOfDeployIsHonouredOrNamed(t *testing.T) {
	t.Parallel()
	s := NewSwarm(t, HomeCluster...)
	s.Write("compose.yaml", strings.Replace(SwarmFile, "update_config: {order: start-first}}", `endpoint_mode: vip,
      update_config: {order: start-first, parallelism: 2, delay: 10s, monitor: 5s, failure_action: pause, max_failure_ratio: 0.5},
      rollback_config: {parallelism: 1}, restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3, window: 1m},
      placement: {max_replicas_per_node: 1, preferences: [{spread: node.labels.rack}]}}`, 1))
	said := s.Plan(s.Config).Diagnostics
	for _, key := range []string{
		"endpoint_mode", "update_config.failure_action", "update_config.max_failure_ratio", "rollback_config", "placement.preferences",
		"restart_policy.delay", "restart_policy.window",
	} {
		Mentions(t, said, "deploy."+key)
	}
	s.MustApply(s.Config)
	s.Answers(3, "1.0.0")
}

func TestOneAgentReachesAllThatAStackBacksUp(t *testing.T) {
	t.Parallel()
	s := NewShop(t, append(slices.Clone(HomeCluster), incustest.WithPool("shared", "cephfs"))...)
	s.Compose(`services:
  db: {SERVICE, restart: always, volumes: [db:/data]}
  photos: {SERVICE, restart: always, volumes: [/srv/photos:/photos], deploy: {placement: {constraints: [node.hostname == m2]}}}
  web: {SERVICE, restart: always, volumes: [media:/media], deploy: {placement: {constraints: [node.hostname == m3]}}}
volumes: {db: , media: }
`)
	o := s.RunningOffsite(backuptest.NewRepository())
	s.Config = With(BackedUp(s.Config, "folders", []any{"/srv/photos"}), "volumes", Values{"media": Values{"pool": "shared"}})
	s.AppliesWith(s.Config, "Placement", "db on m2", "web on m3")
	o.Agents.Append("/srv/photos/a", "a")
	s.PassUntil(3, 30)
	for _, node := range []string{"m3", "m2"} {
		s.Must(o.Agents.RunScheduled(t.Context(), TheAgent+"-"+node))
	}
	if count := len(o.Repository.Snapshots()); count != 1 {
		t.Errorf("the repository has %d backups", count)
	}
}
