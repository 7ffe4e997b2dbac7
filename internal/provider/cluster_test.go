package provider_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// newCluster returns a world with three nodes: m1 and m2 are in the group web, m1 is the manager node.
func newCluster(t *testing.T) *World {
	t.Helper()
	return NewWorld(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("web", "m1", "m2"), incustest.WithGroup("manager", "m1"))
}

// perNode returns an App with one replica on each of the nodes, with additional or changed arguments.
func perNode(nodes []any, changes ...Values) Values {
	return Web(append([]Values{{"replicas": "per-node", "nodes": nodes, "endpoint": nil}}, changes...)...)
}

var threeNodes = []any{"m1", "m2", "m3"}

func TestChangedNodesAddAndRemoveOnlyTheirReplicas(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	two, three := perNode([]any{"m1", "m2"}), perNode(threeNodes)
	r.MustApply(two)
	c := r.Plan(three)
	c.ExpectChanged(r, "+m3", "nodes", "rollout_plan")
	c.Expect(t, "instances.m3.instance", "web-m3-g0")
	c.Expect(t, "instances.m3.node", "m3")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.m3.status", "running")
	r.MustBeSettled(three)
	c = r.Plan(two)
	c.ExpectChanged(r, "-m3", "nodes", "rollout_plan")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(two)
}

func TestOfflineNodeIsSkippedWithAWarning(t *testing.T) {
	t.Parallel()
	for status, seen := range map[string]string{"Offline": "unreachable", "Evacuated": "evacuated"} {
		t.Run(status, func(t *testing.T) {
			w := newCluster(t)
			r := w.App()
			r.MustApply(perNode(threeNodes))
			w.Incus.SetMemberStatus("m3", status)
			w.MustNot("refresh", r.Refresh())
			r.Expect("instances.m3.status", seen)
			c := r.Plan(perNode(threeNodes))
			c.ExpectChanged(r)
			Warns(t, c.Diagnostics, "Replica skipped", `"m3"`)

			// An offline node keeps its replica, even if the argument nodes lists only the online nodes.
			c = r.Plan(perNode([]any{"m1", "m2"}))
			c.ExpectChanged(r, "nodes", "rollout_plan")
			c.Expect(t, "rollout_plan.strategy", "none")
			Warns(t, c.Diagnostics, `"m3"`)

			to := perNode(threeNodes, Values{"image": "web/1.1.0"})
			refused := r.Plan(perNode(threeNodes, Values{"image": "web/1.1.0", "offline_nodes": "fail"}))
			Says(t, refused.Diagnostics, "Change refused", `"m3"`, "offline_nodes")
			c = r.Plan(to)
			c.Expect(t, "instances.m3", At(r.State, "instances.m3"))
			w.MustNot("apply", r.CarryOut(c))
			r.Expect("instances.m3.version", "1.0.0")
			r.Expect("instances.m1.version", "1.1.0")
			w.MustNot("refresh", r.Refresh())
			r.Plan(to).ExpectChanged(r)

			w.Incus.OnlineMember("m3")
			w.MustNot("refresh", r.Refresh())
			c = r.Plan(to)
			c.ExpectChanged(r, "rollout_plan", "~m3")
			c.Expect(t, "rollout_plan.from", "1.0.0")
			c.Expect(t, "rollout_plan.to", "1.1.0")
			c.Expect(t, "rollout_plan.change", "minor")
			w.MustNot("apply", r.CarryOut(c))
			r.MustBeSettled(to)
		})
	}
}

func TestCreateWithAnOfflineNode(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	w.Incus.OfflineMember("m3")
	r := w.App()
	config := perNode(threeNodes)
	Says(t, r.Plan(perNode(threeNodes, Values{"offline_nodes": "fail"})).Diagnostics, "Change refused", `"m3"`)
	c := r.Plan(config)
	c.Expect(t, "instances.m3.status", "?")
	Warns(t, c.Diagnostics, `"m3"`, "offline")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.m1.status", "running")
	r.Expect("instances.m3.status", "missing")
	r.MustBeSettled(config)
	w.Incus.OnlineMember("m3")
	w.MustNot("refresh", r.Refresh())
	c = r.Plan(config)
	c.ExpectChanged(r, "rollout_plan", "~m3")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.m3.status", "running")
	r.MustBeSettled(config)
}

func TestNewNodeThatIsOffline(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	r.MustApply(perNode([]any{"m1", "m2"}))
	w.Incus.SetMemberStatus("m3", "Evacuated")
	w.MustNot("refresh", r.Refresh())
	c := r.Plan(perNode(threeNodes))
	c.Expect(t, "instances.m3", "{generation=- instance=- ipv4=- ipv6=- node=m3 status=missing version=-}")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(perNode(threeNodes))
	w.Incus.OnlineMember("m3")
	r.MustBeSettledAfter(perNode(threeNodes), "web-m3-g0")
}

func TestNodeLostBetweenPlanAndApply(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	c := r.Plan(perNode(threeNodes))
	w.Incus.OfflineMember("m2")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.m2.status", "missing")
	w.Incus.OnlineMember("m2")
	r.MustBeSettledAfter(perNode(threeNodes), "web-m2-g1")
}

func TestCreateIsRefusedIfAllNodesAreOffline(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	w.Incus.OfflineMember("m3")
	Says(t, w.App().Plan(perNode([]any{"m3"})).Diagnostics, "Change refused", "all of its nodes are offline")
}

func TestPlacementIsKeptAsWrittenAndNodesAreComputed(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	config := Counted(3, Values{"cluster_group": "web"})
	c := r.Plan(config)
	c.Expect(t, "instances.0.node", "?")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("cluster_group", "web")
	r.Expect("deployment_mode", "cluster")
	var nodes []string
	for key := range 3 {
		nodes = append(nodes, At(r.State, fmt.Sprintf("instances.%d.node", key)))
	}
	if slices.Sort(nodes); !slices.Equal(nodes, []string{"m1", "m1", "m2"}) {
		t.Errorf("the replicas are on %v", nodes)
	}
	r.MustBeSettled(config)

	// If an instance was moved outside of Terraform, the plan is empty, even if the new node is not in the group.
	w.Edit("web-0-g0", func(i *incus.Instance) { i.Location = "m3" })
	r.MustBeSettled(config)
	r.Expect("instances.0.node", "m3")

	// A changed group affects only new instances.
	other := Counted(3, Values{"cluster_group": "manager"})
	c = r.Plan(other)
	Warns(t, c.Diagnostics, "web-0-g0 on m3", "does not move existing instances")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(other)
	upgraded := Counted(3, Values{"cluster_group": "manager", "image": "web/1.1.0"})
	r.MustApply(upgraded)
	r.Expect("instances.0.node", "m1")
	r.MustBeSettled(upgraded)
}

func TestImpossiblePlacementIsRefusedAtPlan(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		config  Values
		disturb func(w *World)
		summary string
		parts   []string
	}{
		"group with per-node":   {perNode(threeNodes, Values{"cluster_group": "web"}), nil, "Unexpected cluster_group", []string{`group = "web"`}},
		"mode with per-node":    {perNode(threeNodes, Values{"deployment_mode": "standalone"}), nil, "Unexpected deployment_mode", []string{"per-node"}},
		"mode with group":       {Counted(1, Values{"cluster_group": "web", "deployment_mode": "standalone"}), nil, "Unexpected deployment_mode", []string{"web"}},
		"unknown mode":          {Counted(1, Values{"deployment_mode": "swarm"}), nil, "Invalid Attribute Value Match", []string{"swarm"}},
		"unknown offline_nodes": {Counted(1, Values{"offline_nodes": "wait"}), nil, "Invalid Attribute Value Match", []string{"wait"}},
		"offline manager": {
			Counted(1, Values{"deployment_mode": "standalone"}),
			func(w *World) { w.Incus.OfflineMember("m1") }, "Change refused", []string{"m1, which is offline"},
		},
		"group without an online node": {
			Counted(1, Values{"cluster_group": "manager"}),
			func(w *World) { w.Incus.OfflineMember("m1") }, "Change refused", []string{`no node of cluster group "manager" is online`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			if one.disturb != nil {
				one.disturb(w)
			}
			Says(t, w.App().Plan(one.config).Diagnostics, one.summary, one.parts...)
		})
	}
}

func TestStandaloneModePlacesReplicasOnTheManager(t *testing.T) {
	t.Parallel()
	w := NewWorldUnconfigured(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("boss", "m2"))
	w.Configure(Values{"manager_group": "boss"})
	r := w.App()
	out := Values{"deployment_mode": "standalone"}
	r.MustApply(Counted(2, out))
	r.Expect("deployment_mode", "standalone")
	r.Expect("instances.0.node", "m2")
	r.Expect("instances.1.node", "m2")
	r.MustBeSettled(Counted(2, out))
	r.MustApply(Counted(2, out, Values{"image": "web/1.1.0"}))
	r.Expect("instances.1.node", "m2")
	r.MustBeSettled(Counted(2, out, Values{"image": "web/1.1.0"}))

	// Without deployment_mode, the server's mode applies again.
	c := r.Plan(Counted(2, Values{"image": "web/1.1.0"}))
	c.ExpectChanged(r, "deployment_mode", "rollout_plan")
	c.Expect(t, "rollout_plan.strategy", "none")
	c.Expect(t, "deployment_mode", "cluster")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(Counted(2, Values{"image": "web/1.1.0"}))
	r.MustApply(Counted(3, Values{"image": "web/1.1.0"}))
	r.Expect("instances.2.node", "m1")
}

func TestStandaloneModeWarnsAboutReplicasOnOtherNodes(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	r.MustApply(Counted(3))
	r.Expect("instances.2.node", "m3")
	out := Counted(3, Values{"deployment_mode": "standalone"})
	c := r.Plan(out)
	c.ExpectChanged(r, "deployment_mode", "rollout_plan")
	c.Expect(t, "rollout_plan.strategy", "none")
	Warns(t, c.Diagnostics, "Replicas are not moved", "deployment_mode", "web-1-g0 on m2, web-2-g0 on m3", "the manager node m1")
	w.MustNot("apply", r.CarryOut(c))
	r.MustBeSettled(out)

	// A plan that moves all replicas does not warn.
	out["image"] = "web/1.1.0"
	c = r.Plan(out)
	if strings.Contains(Texts(c.Diagnostics), "not moved") {
		t.Errorf("the plan that moves all replicas warns: %s", Texts(c.Diagnostics))
	}
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.2.node", "m1")
}

func TestManagerGroupNeedsExactlyOneNode(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		replicas []string
		part     string
	}{"none": {nil, "has no member"}, "two": {[]string{"m1", "m2"}, "has 2 members (m1, m2)"}} {
		t.Run(name, func(t *testing.T) {
			w := NewWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("manager", one.replicas...))
			Says(t, w.App().Plan(Counted(1, Values{"deployment_mode": "standalone"})).Diagnostics, "Change refused", one.part)
			w.MustNot("an App that doesn't need a manager node", w.App().Plan(Counted(1)).Diagnostics)
		})
	}
}

func TestModesOfAStandaloneServer(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	Says(t, w.App().Plan(Web(Values{"deployment_mode": "cluster"})).Diagnostics, "Change refused", "the server is standalone")
	Says(t, w.App().Plan(Web(Values{"cluster_group": "web"})).Diagnostics, "Change refused", "the server is not a cluster")
	r := w.App()
	r.MustApply(Web())
	Says(t, r.Plan(Web(Values{"cluster_group": "web"})).Diagnostics, "Change refused", "the server is not a cluster")
	Says(t, r.Plan(Web(Values{"deployment_mode": "cluster"})).Diagnostics, "Change refused", "the server is standalone")
	r.Plan(Web(Values{"deployment_mode": "standalone"})).ExpectChanged(r)
}

func TestSameConfigurationOnAStandaloneServer(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	r := w.App()
	config := perNode([]any{"incustest"})
	r.MustApply(config)
	r.Expect("instances", "{incustest="+At(r.State, "instances.incustest")+"}")
	r.Expect("instances.incustest.instance", "web-incustest-g0")
	r.MustBeSettled(config)
}

func TestServerDataSource(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		world *World
		want  string
	}{
		"cluster":    {newCluster(t), "cluster m1 default [{driver=btrfs name=default reach=local}]"},
		"standalone": {NewWorld(t), "standalone incustest default [{driver=btrfs name=default reach=every-node}]"},
		"no manager": {NewWorld(t, incustest.WithMembers("m1")), "cluster - default [{driver=btrfs name=default reach=local}]"},
	} {
		t.Run(name, func(t *testing.T) {
			w := one.world
			ty := w.Schema.DataSourceSchemas["homelabops_server"].ValueType()
			resp, err := w.Server.ReadDataSource(t.Context(), &tfprotov6.ReadDataSourceRequest{TypeName: "homelabops_server", Config: w.Dynamic(ty, w.Encode(ty, Values{}))})
			w.Must(err)
			w.MustNot("read", resp.Diagnostics)
			state := w.Decode(ty, resp.State)
			got := fmt.Sprint(At(state, "mode"), " ", At(state, "manager"), " ", At(state, "project"), " ", At(state, "pools"))
			if got != one.want {
				t.Errorf("got %s, want %s", got, one.want)
			}
		})
	}
}

func TestManagerGroupFromTheEnvironment(t *testing.T) {
	t.Setenv("HOMELABOPS_MANAGER_GROUP", "boss")
	w := NewWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("boss", "m2"))
	r := w.App()
	r.MustApply(Counted(1, Values{"deployment_mode": "standalone"}))
	r.Expect("instances.0.node", "m2")
}

func TestUnknownNodes(t *testing.T) {
	t.Parallel()
	// nodes is unknown if it comes from a data source that depends on a resource that is not created yet.
	w := newCluster(t)
	r := w.App()
	c := r.Plan(perNode(nil, Values{"nodes": Later{}, "overrides": Values{"m1": Values{"environment": Values{"A": "x"}}}}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "instances", "?")
	r.MustApply(perNode(threeNodes))
	c = r.Plan(perNode(nil, Values{"nodes": Later{}}))
	w.MustNot("plan of a change", c.Diagnostics)
	c.Expect(t, "instances", "?")
	if c.Replace {
		t.Error("with unknown nodes, the plan forces a new resource")
	}
}

func TestNodeHasOnePerNodeReplicaOfEachType(t *testing.T) {
	t.Parallel()
	named := func(name string, nodes ...any) Values { return perNode(nodes, Values{"name": name}) }
	t.Run("in one configuration", func(t *testing.T) {
		w := newCluster(t)
		w.MustNot("the first", w.App().Plan(named("a", "m1", "m2")).Diagnostics)
		Says(t, w.App().Plan(named("b", "m2", "m3")).Diagnostics, "Change refused", `node "m2"`, `App "a"`)
		w.MustNot("on another node", w.App().Plan(named("b", "m3")).Diagnostics)
		w.MustNot("of another type", w.App().Plan(perNode(threeNodes, Values{"name": "c", "type": "agent", "health": nil})).Diagnostics)
		w.MustNot("not per-node", w.App().Plan(Counted(3, Values{"name": "d"})).Diagnostics)
		Says(t, w.App().Plan(named("a", "m1", "m3")).Diagnostics, "Change refused", `node "m3"`, `App "b"`)
		// Once App a is planned without per-node, App b can use its nodes.
		w.MustNot("the first, no longer per-node", w.App().Plan(Counted(1, Values{"name": "a"})).Diagnostics)
		w.MustNot("on the free nodes", w.App().Plan(named("b", "m1", "m2", "m3")).Diagnostics)
	})
	t.Run("on the server", func(t *testing.T) {
		w := newCluster(t)
		w.App().MustApply(named("a", "m1", "m2"))
		w.Configure(Values{}) // a new process with another configuration
		Says(t, w.App().Plan(named("b", "m2", "m3")).Diagnostics, "Change refused", `node "m2"`, `App "a"`)
		w.MustNot("on another node", w.App().Plan(named("b", "m3")).Diagnostics)
		w.MustNot("not per-node", w.App().Plan(Counted(3, Values{"name": "c"})).Diagnostics)
	})
	t.Run("removed in the same configuration", func(t *testing.T) {
		w := newCluster(t)
		a := w.App()
		a.MustApply(named("a", "m1"))
		w.Configure(Values{})
		w.MustNot("refresh", a.Refresh())
		b := w.App()
		c := b.Plan(named("b", "m1"))
		w.MustNot("plan of the new App", c.Diagnostics)
		w.MustNot("removal of the old App", a.Destroy())
		w.MustNot("creation of the new App", b.CarryOut(c))
		b.MustBeSettled(named("b", "m1"))
	})
	t.Run("renamed", func(t *testing.T) {
		w := newCluster(t)
		r := w.App()
		r.MustApply(named("a", "m1"))
		w.Configure(Values{})
		c := r.Plan(named("b", "m1"))
		w.MustNot("plan", c.Diagnostics)
		if !c.Replace {
			t.Fatal("another name does not force a new resource")
		}
		// If a change forces a new resource, Terraform requests a second plan, without the old state.
		again := w.App()
		w.MustNot("plan of the new App", again.Plan(named("b", "m1")).Diagnostics)
	})
}

func TestDeploymentModeInState(t *testing.T) {
	t.Parallel()
	// The App was created on a standalone server, which has joined a cluster since then. State still has "standalone", but the
	// configuration does not set deployment_mode.
	w := newCluster(t)
	r := w.App()
	r.MustApply(Counted(1))
	state := Fields(r.State)
	state["deployment_mode"] = tftypes.NewValue(tftypes.String, "standalone")
	r.State, r.Private = tftypes.NewValue(r.AppSchema(), state), nil
	w.MustNot("refresh", r.Refresh())
	r.Expect("deployment_mode", "cluster")
	r.MustBeSettled(Counted(1))
}

func TestClusterWithoutQuorumKeepsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, clusterWithoutQuorumKeepsState)
}

func clusterWithoutQuorumKeepsState(t *testing.T) {
	const leaderless = "Failed to begin transaction: failed to create cowsql connection: no available cowsql leader server found"
	w := newCluster(t)
	r := w.App()
	r.MustApply(Counted(1))
	before := r.State
	lose := func(w *World) { w.Incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 503, leaderless) }
	lose(w)
	Says(t, r.Refresh(), "Cluster has no quorum", "continue to serve", "How to recover a cluster", leaderless)
	if !r.State.Equal(before) {
		t.Errorf("state is %s", r.State)
	}
	// On a standalone server, the same error does not mean a lost quorum.
	alone := NewWorld(t)
	other := alone.App()
	other.MustApply(Web(Values{"endpoint": nil}))
	lose(alone)
	Says(t, other.Refresh(), "Incus request failed", leaderless)
}

func TestHostFolderOfPerNodeReplicas(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	folder := Values{"devices": Values{"logs": Values{"type": "disk", "source": "/srv/logs", "path": "/logs"}}}
	config := perNode(threeNodes, folder)
	c := r.Plan(config)
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "class", "exclusive")
	w.MustNot("create", r.CarryOut(c))
	Says(t, r.Plan(perNode(threeNodes, folder, Values{"image": "web/1.1.0"})).Diagnostics, "Change refused", "folder /srv/logs of the host", "allow_downtime")
	r.MustApply(perNode(threeNodes, folder, Values{"image": "web/1.1.0", "rollout": Values{"allow_downtime": true}}))
	Says(t, w.App().Validate(Web(folder, Values{"replicas": 3})), "Several writers", "(0, 1, 2)")
}

// The node of an instance is offline, but the server answers.
func TestOfflineNodeIsNotReportedAsOfflineServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, offlineNodeIsNotReportedAsOfflineServer)
}

func offlineNodeIsNotReportedAsOfflineServer(t *testing.T) {
	w := newCluster(t)
	r, m := w.App(), w.Machine()
	r.MustApply(Counted(1))
	m.MustApply(Nas())
	for _, name := range []string{"web-g0", "nas"} {
		i, _ := w.Incus.Instance(name)
		w.Incus.OfflineMember(i.Location)
	}
	Says(t, w.App().ImportBy("web", nil), "Node is offline", `import App "web"`, "web-g0", "Bring the node back")
	Says(t, w.Machine().ImportBy("nas", nil), "Node is offline", `import instance "nas"`, "Bring the node back")
	Says(t, r.Destroy(), "Node is offline", `App "web"`, "the node of web-g0 can't be reached", "Nothing was changed", "Bring the node back")
	Says(t, m.Destroy(), "Node is offline", `Instance "nas"`, "the node of nas can't be reached")
	c := w.App().Plan(Counted(1))
	if said := Texts(c.Diagnostics); !strings.Contains(said, "node is offline") || strings.Contains(said, "not reachable") {
		t.Errorf("the plan of an App whose instances may be on the offline node says: %s", said)
	}
	// A missing instance is not reported as offline.
	Says(t, w.App().ImportBy("other", nil), "No such App")
	Says(t, w.Machine().ImportBy("other", nil), "No such instance")
}

// The argument node of a homelabops_instance changes while the old node is offline.
func TestInstanceMovesAfterItsNodeReturns(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.Machine()
	r.MustApply(Nas(Probed, Values{"node": "m1"}))
	to := Nas(Probed, Values{"node": "m2"})
	w.Incus.OfflineMember("m1")
	w.MustNot("refresh", r.Refresh())
	if HasError(r.Apply(to)) {
		return // refusing the change is fine too
	}
	w.Incus.OnlineMember("m1")
	w.MustNot("refresh", r.Refresh())
	c := r.Plan(to)
	w.MustNot("plan", c.Diagnostics)
	if c.Empty(r) {
		t.Errorf("after the return of the node the plan is empty, but the instance with node = %s is on %s", At(r.State, "node"), At(r.State, "location"))
	}
}
