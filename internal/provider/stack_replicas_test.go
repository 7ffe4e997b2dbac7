package provider_test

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
)

const swarmFile = `services:
  proxy:
    image: registry.example.net/web:1.0.0
    restart: always
    ports: ["8000:80"]
    healthcheck: {test: [CMD, healthy]}
    networks: [front]
    deploy: {placement: {constraints: [node.role == manager]}}
  web:
    image: registry.example.net/web:${TAG:-1.0.0}
    restart: always
    healthcheck: {test: [CMD, healthy]}
    networks: [front, back]
    environment: {SLOT: "{{.Task.Slot}}", GREETING: "{{.Name}}"}
    deploy: {replicas: "${REPLICAS:-3}", update_config: {order: start-first}}
  db:
    image: registry.example.net/postgres:17
    restart: always
    networks: [back]
    volumes: [db:/data]
    deploy: {placement: {constraints: ["${DB:-node.hostname == m2}"]}}
  agent:
    image: registry.example.net/web:1.0.0
    restart: always
    networks: [back]
    hostname: "{{.Node.Hostname}}"
    deploy: {mode: global}
networks: {front: {name: edge, driver: overlay}, back: {driver: overlay, internal: true}}
volumes: {db: }
`

var homeCluster = []incustest.Option{
	incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("manager", "m1"), incustest.WithPool(incustest.DefaultPool, "btrfs"),
}

func newSwarm(t *testing.T, options ...incustest.Option) *shop {
	t.Helper()
	s := newShop(t, options...)
	s.configure(values{"lock_timeout": "2m"})
	s.write("compose.yaml", swarmFile)
	// The clock of the tests adds up the pauses of all replicas.
	s.config["rollout"] = values{"min_healthy_time": "1s", "healthy_deadline": "30s", "settle_time": "1s"}
	return s
}

// onServerAndCluster runs a test with the same file on both.
func onServerAndCluster(t *testing.T, test func(*testing.T, func(*testing.T) *shop)) {
	t.Parallel()
	for name, options := range map[string][]incustest.Option{"one server": nil, "three nodes": homeCluster} {
		t.Run(name, func(t *testing.T) {
			test(t, func(t *testing.T) *shop {
				s := newSwarm(t, options...)
				s.mustApply(s.config)
				return s
			})
		})
	}
}

// answers fails unless the proxy finds this number of web replicas, all of one version.
func (s *shop) answers(count int, version string) {
	s.t.Helper()
	found := s.incus.Resolve("shop-proxy", "web")
	other := func(name string) bool { return s.configOf(name)[app.KeyVersion] != version }
	if len(found) != count || slices.ContainsFunc(found, other) {
		s.t.Errorf("the proxy finds %v, want %d of version %s", found, count, version)
	}
}

func TestSwarmFileUsesAllNodes(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.appliesWith(s.config, "Placement", "db on m2", "web on m1, m2, m3", "Local volumes are on m2")
	s.runs("shop-agent-m1@m1 shop-agent-m2@m2 shop-agent-m3@m3 shop-db@m2 shop-proxy@m1 shop-web-0@m2 shop-web-1@m1 shop-web-2@m3")
	s.mustBeSettled(s.config)
	s.resolves("shop-proxy", "tasks.web", "shop-web-0", "shop-web-1", "shop-web-2")
	s.resolves("shop-web-2", "agent", "shop-agent-m1", "shop-agent-m2", "shop-agent-m3")
	s.resolves("shop-agent-m3", "db", "shop-db")
	s.resolves("shop-proxy", "db")
	if got := s.launchOf("shop-web-1").Variables; got["SLOT"] != "2" || got["GREETING"] != "" {
		t.Errorf("the second replica gets %v", got)
	}
	if lxc := s.configOf("shop-agent-m3")["raw.lxc"]; !strings.Contains(lxc, "lxc.uts.name = m3") {
		t.Errorf("the agent has %s", lxc)
	}
	listeners := map[string]bool{}
	for _, i := range s.incus.Instances() {
		listen := i.Devices["tunnel"]["listen"]
		if listeners[listen] {
			t.Errorf("two links listen at %s", listen)
		}
		listeners[listen] = listen != ""
		if key := i.Config[app.KeyLinkKey]; key != "" && strings.Contains(s.state.String()+string(s.private), key) {
			t.Errorf("the state has the key of %s", i.Name)
		}
	}

	t.Log("others reach it from any node")
	door := s.beside("door", "services:\n  proxy: {SERVICE, restart: always}\nnetworks: {default: {name: edge}}\n")
	door.mustApply(door.on("m3"))
	s.resolves("door-proxy", "web", "shop-web-0", "shop-web-1", "shop-web-2")
	s.expect("services.web.host", "shop-web")
	s.resolves("door-proxy", "shop-web", "shop-web-0", "shop-web-1", "shop-web-2")
	client := s.app()
	client.mustApply(counted(2, values{"upstreams": values{"db": values{"app": "shop-db"}}}))
	for _, r := range []*testResource{client, door.testResource, s.testResource} {
		s.mustNot("destroy", r.destroy())
	}
	s.has()
	s.hasBridges(0)
}

func TestRollingUpdateKeepsAReplicaInTheNameAndStopsNoOtherService(t *testing.T) {
	onServerAndCluster(t, func(t *testing.T, running func(*testing.T) *shop) {
		s := running(t)
		db, _ := s.incus.Instance("shop-db")
		exec := s.incus.OnExec
		s.incus.OnExec = func(ctx context.Context, c incustest.Command) (incus.ExecResult, error) {
			config, found := s.configOf(c.Instance), s.incus.Resolve("shop-proxy", "web")
			if len(found) != 3 || (config[app.KeyPhase] == string(app.Candidate) && slices.Contains(found, c.Instance)) {
				t.Errorf("during a check of %s, the proxy finds %v", c.Instance, found)
			}
			if config[app.KeyReplica] == "0" { // the bad version fails only at the second replica
				return incus.ExecResult{}, nil
			}
			return exec(ctx, c)
		}
		s.appliesWith(s.tag("1.1.0"), "Rolling update", "no restore point")
		s.expect("rollout_plan.strategy", "rolling")
		s.answers(3, "1.1.0")
		says(t, s.apply(s.tag("2.0.0-bad")), "Rolled back", badVersion)
		s.answers(3, "1.1.0")
		s.mustBeSettled(s.tag("1.1.0"))
		s.incus.OnExec = exec
		for _, count := range []int{5, 1, 2} {
			s.mustApply(with(s.config, "variables", values{"TAG": "1.1.0", "REPLICAS": fmt.Sprint(count)}))
			s.answers(count, "1.1.0")
		}
		if now, _ := s.incus.Instance("shop-db"); !now.LastUsedAt.Equal(db.LastUsedAt) {
			t.Error("the database was restarted")
		}
	})
}

func TestRollingUpdateConvergesAfterAKill(t *testing.T) {
	onServerAndCluster(t, func(t *testing.T, running func(*testing.T) *shop) {
		for _, then := range sample.Few(t, 1, []string{"1.0.0", "1.1.0"}) {
			t.Run("then to "+then, func(t *testing.T) {
				afterEachWrite(t, longStory, running, func(s *shop, write int) bool {
					if !s.killedAt(write, s.tag("1.1.0")) {
						return true
					}
					if len(s.incus.Resolve("shop-proxy", "web")) < 3 {
						s.t.Errorf("after the kill, the proxy finds %v", s.incus.Resolve("shop-proxy", "web"))
					}
					s.mustNot("refresh", s.refresh())
					s.mustApply(s.tag(then))
					s.answers(3, then)
					s.mustBeSettled(s.tag(then))
					return false
				})
			})
		}
	})
}

func TestReplicasShareDataOnlyIfTheUserSaysWhy(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.write("compose.yaml", strings.Replace(swarmFile, "    networks: [front, back]", "    networks: [front, back]\n    volumes: [./uploads:/uploads]", 1))
	says(t, s.apply(s.config), "Invalid Compose project", "share_safe")
	s.write("uploads/readme", "first")
	s.config = with(s.config, "overrides", values{"web": values{"share_safe": "each upload is a new file"}})
	s.appliesWith(s.config, "Placement", "web on m2.")
	s.sees("shop-web-1", "/uploads/readme", "first")
	s.appends("shop-web-0", "/uploads/a", "a")
	s.appliesWith(s.tag("1.1.0"), "Rolling update")
	s.sees("shop-web-2-g1", "/uploads/a", "a")
}

func TestPlanSaysWhyAnUpdateDoesNotRoll(t *testing.T) {
	t.Parallel()
	s := newSwarm(t)
	s.mustApply(s.config)
	s.write("compose.yaml", strings.Replace(swarmFile, "postgres:17", "postgres:17\n    environment: {MORE: x}", 1))
	s.appliesWith(s.tag("1.1.0"), "Update doesn't roll", "service db changes too")
	s.expect("rollout_plan.strategy", "recreate")
	s.answers(3, "1.1.0")
	s.mustBeSettled(s.tag("1.1.0"))
}

func TestPlacementThatCanNotWorkIsRefusedInThePlan(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	for constraint, text := range map[string]string{
		"node.labels.disk == ssd": "none of m1, m2, m3 meets the constraints (node.labels.disk == ssd)",
		"engine.labels.os == x":   "has an unknown key",
		"node.role = manager":     "is not KEY == VALUE",
	} {
		says(t, s.plan(with(s.config, "variables", values{"DB": constraint})).diagnostics, "Change refused", text)
	}
	s.write("compose.yaml", strings.Replace(swarmFile, "update_config: {order: start-first}", "placement: {max_replicas_per_node: 1}", 1))
	says(t, s.plan(with(s.config, "variables", values{"REPLICAS": "4"})).diagnostics, "Change refused", "has 4 replicas, but only 3 fit")
	s.write("compose.yaml", strings.Replace(swarmFile, "deploy: {mode: global}", "deploy: {mode: global}\n    volumes: [./state:/state]", 1))
	says(t, s.plan(s.config).diagnostics, "Change refused", `"agent" needs several nodes, but local data keeps it on one`)
	s.write("compose.yaml", swarmFile)
	s.incus.EditMember("m3", func(m *incus.ClusterMember) { m.Architecture = "aarch64" })
	says(t, s.plan(s.config).diagnostics, "Change refused", "m3 (aarch64)", "node.platform.arch == x86_64")
	s.has()
}

func TestLabelMovesTheDataOfAStackWithoutANode(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.mustApply(s.config)
	s.appends("shop-db", rows, "a")
	s.incus.EditMember("m3", func(m *incus.ClusterMember) { m.Config["user.disk"] = "SSD" })
	s.mustNot("refresh", s.refresh())
	s.config = with(s.config, "variables", values{"DB": "node.labels.disk == ssd"})
	s.appliesWith(s.config, "Data moves", "from node m2 to m3")
	s.sees("shop-db", rows, "a")
	s.resolves("shop-agent-m1", "db", "shop-db")
	s.mustApply(s.on("m1"))
	s.runs("shop-agent@m1 shop-db@m1 shop-proxy@m1 shop-web-0@m1 shop-web-1@m1 shop-web-2@m1")
	s.answers(3, "1.0.0")
	s.mustBeSettled(s.on("m1"))
	s.mustApply(s.config)
	s.expect("services.web.nodes", "[m1; m2; m3]")
	s.sees("shop-db", rows, "a")
}

func TestNodeThatJoinsGetsItsLinksAndItsGlobalReplica(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.mustApply(s.config)
	planned := s.plan(s.tag("1.1.0"))
	s.incus.JoinMember("m4")
	says(t, s.carryOut(planned), "Change refused", "node m4 was no member when the plan was made")
	s.mustNot("refresh", s.refresh())
	s.mustApply(s.config)
	s.expect("rollout_plan.services.agent", "scale to 4")
	s.resolves("shop-agent-m4-g0", "db", "shop-db")
	s.mustBeSettled(s.config)
}

func TestLinksThatHearNothingFailTheApplyBeforeAnyServiceChanges(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.incus.CutOff = "m3"
	says(t, s.apply(s.config), "Apply failed", "hears nothing from", "allow the UDP ports 51821 to 51999")
	s.has()
	s.hasBridges(0)
}

func TestApplyRepairsALinkThatIsGoneOrOfAnotherBuild(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.mustApply(s.config)
	links := slices.DeleteFunc(s.incus.Names(), func(name string) bool { return !strings.HasSuffix(name, "-link-m3") })
	s.incus.Remove(links[0])
	s.edit(links[1], func(i *incus.Instance) { i.Config[app.KeyLinkBuild], i.Config[app.KeySpec] = "earlier", "earlier" })
	s.edit(links[2], func(i *incus.Instance) { i.Status = incus.StatusStopped })
	s.mustNot("refresh", s.refresh())
	s.expect("network_status", "drifted")
	s.mustApply(s.config)
	s.expect("rollout_plan.summary", "#2: no service changes")
	s.answers(3, "1.0.0")
	s.resolves("shop-agent-m3", "db", "shop-db")
	s.mustBeSettled(s.config)
}

func TestStackWithoutANodeIsBackedUpRehearsedAndOutlivesTheNodeOfItsData(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	o := s.runningOffsite(backuptest.NewRepository())
	s.config = backedUp(s.config)
	s.mustApply(s.config)
	s.appends("shop-db", rows, "a")
	s.passUntil(3, 30)
	s.must(o.agents.RunScheduled(t.Context(), theAgent+"-m2"))
	rehearsed := with(s.tag("2.0.0-bad"), "rollout", values{"rehearse": true, "healthy_deadline": "30s", "min_healthy_time": "1s"})
	says(t, s.apply(rehearsed), "Rehearsal failed")
	s.hasNoSandbox()

	s.incus.OfflineMember("m2")
	s.mustBeSettled(s.config)
	mentions(t, s.plan(s.config).diagnostics, "node m2, which runs agent, db, web, is offline")
	s.expect("services.proxy.status", "running")
	elsewhere := with(s.config, "variables", values{"DB": "node.hostname == m3"})
	s.write("compose.yaml", strings.NewReplacer(
		"mode: global", "mode: global, placement: {constraints: [node.hostname != m2]}",
		"update_config:", "placement: {constraints: [node.hostname != m2]}, update_config:").Replace(swarmFile))
	says(t, s.plan(elsewhere).diagnostics, "Change refused", "backup.restore")
	s.config = backedUp(elsewhere, "restore", "latest")
	s.mustApply(s.config)
	s.sees("shop-db-on-m3", rows, "a")
	s.resolves("shop-agent-m1", "db", "shop-db-on-m3")
	s.answers(3, "1.0.0")
	s.mustBeSettled(s.config)

	s.incus.OnlineMember("m2") // it was only cut off
	s.resolves("shop-agent-m1", "db", "shop-db-on-m3")
	s.mustNot("refresh", s.refresh())
	s.appliesWith(s.config, "Old copy is deleted")
	s.mustBeSettled(s.config)
}

func TestEachKeyOfDeployIsHonouredOrNamed(t *testing.T) {
	t.Parallel()
	s := newSwarm(t, homeCluster...)
	s.write("compose.yaml", strings.Replace(swarmFile, "update_config: {order: start-first}}", `endpoint_mode: vip,
      update_config: {order: start-first, parallelism: 2, delay: 10s, monitor: 5s, failure_action: pause, max_failure_ratio: 0.5},
      rollback_config: {parallelism: 1}, restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3, window: 1m},
      placement: {max_replicas_per_node: 1, preferences: [{spread: node.labels.rack}]}}`, 1))
	said := s.plan(s.config).diagnostics
	for _, key := range []string{
		"endpoint_mode", "update_config.failure_action", "update_config.max_failure_ratio", "rollback_config", "placement.preferences",
		"restart_policy.delay", "restart_policy.window",
	} {
		mentions(t, said, "deploy."+key)
	}
	s.mustApply(s.config)
	s.answers(3, "1.0.0")
}

func TestOneAgentReachesAllThatAStackBacksUp(t *testing.T) {
	t.Parallel()
	s := newShop(t, append(slices.Clone(homeCluster), incustest.WithPool("shared", "cephfs"))...)
	s.compose(`services:
  db: {SERVICE, restart: always, volumes: [db:/data]}
  photos: {SERVICE, restart: always, volumes: [/srv/photos:/photos], deploy: {placement: {constraints: [node.hostname == m2]}}}
  web: {SERVICE, restart: always, volumes: [media:/media], deploy: {placement: {constraints: [node.hostname == m3]}}}
volumes: {db: , media: }
`)
	o := s.runningOffsite(backuptest.NewRepository())
	s.config = with(backedUp(s.config, "folders", []any{"/srv/photos"}), "volumes", values{"media": values{"pool": "shared"}})
	s.appliesWith(s.config, "Placement", "db on m2", "web on m3")
	o.agents.Append("/srv/photos/a", "a")
	s.passUntil(3, 30)
	for _, node := range []string{"m3", "m2"} {
		s.must(o.agents.RunScheduled(t.Context(), theAgent+"-"+node))
	}
	if count := len(o.repository.Snapshots()); count != 1 {
		t.Errorf("the repository has %d backups", count)
	}
}
