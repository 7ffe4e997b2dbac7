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
)

// newCluster returns a world with three nodes: m1 and m2 are in the group web, m1 is the manager node.
func newCluster(t *testing.T) *world {
	t.Helper()
	return newWorld(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("web", "m1", "m2"), incustest.WithGroup("manager", "m1"))
}

// perNode returns an App with one replica on each of the nodes, with additional or changed arguments.
func perNode(nodes []any, changes ...values) values {
	return web(append([]values{{"replicas": "per-node", "nodes": nodes, "endpoint": nil}}, changes...)...)
}

// counted returns an App with a fixed number of replicas and no endpoint, with additional or changed arguments.
func counted(replicas int, changes ...values) values {
	return web(append([]values{{"replicas": replicas, "endpoint": nil}}, changes...)...)
}

var threeNodes = []any{"m1", "m2", "m3"}

// warns fails unless a warning contains all parts.
func warns(t *testing.T, diagnostics []*tfprotov6.Diagnostic, parts ...string) {
	t.Helper()
	for _, d := range diagnostics {
		if d.Severity == tfprotov6.DiagnosticSeverityWarning && !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(d.Summary+d.Detail, part) }) {
			return
		}
	}
	t.Errorf("no warning with %q, but:\n%s", parts, texts(diagnostics))
}

// changed returns the names of the attributes that the plan changes. For the attribute "instances", it returns the changed replicas
// instead, such as "+m3", "~m3" or "-m3".
func (c change) changed(r *testResource) []string {
	var all []string
	before, after := fields(r.state), fields(c.planned)
	for name := range after {
		if name != "instances" && name != "members" && !after[name].Equal(before[name]) {
			all = append(all, name)
		}
	}
	old, now := fields(before["instances"]), fields(after["instances"])
	for key := range now {
		if was, had := old[key]; !had {
			all = append(all, "+"+key)
		} else if !now[key].Equal(was) {
			all = append(all, "~"+key)
		}
	}
	for key := range old {
		if _, stays := now[key]; !stays {
			all = append(all, "-"+key)
		}
	}
	slices.Sort(all)
	return all
}

func (c change) expectChanged(r *testResource, want ...string) {
	r.t.Helper()
	r.mustNot("plan", c.diagnostics)
	if got := c.changed(r); !slices.Equal(got, want) {
		r.t.Errorf("the plan changes %v, want %v", got, want)
	}
}

func TestChangedNodesAddAndRemoveOnlyTheirReplicas(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	two, three := perNode([]any{"m1", "m2"}), perNode(threeNodes)
	r.mustApply(two)
	c := r.plan(three)
	c.expectChanged(r, "+m3", "nodes", "rollout_plan")
	c.expect(t, "instances.m3.instance", "web-m3-g0")
	c.expect(t, "instances.m3.node", "m3")
	w.mustNot("apply", r.carryOut(c))
	r.expect("instances.m3.status", "running")
	r.mustBeSettled(three)
	c = r.plan(two)
	c.expectChanged(r, "-m3", "nodes", "rollout_plan")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(two)
}

func TestOfflineNodeIsSkippedWithAWarning(t *testing.T) {
	t.Parallel()
	for status, seen := range map[string]string{"Offline": "unreachable", "Evacuated": "evacuated"} {
		t.Run(status, func(t *testing.T) {
			w := newCluster(t)
			r := w.app()
			r.mustApply(perNode(threeNodes))
			w.incus.SetMemberStatus("m3", status)
			w.mustNot("refresh", r.refresh())
			r.expect("instances.m3.status", seen)
			c := r.plan(perNode(threeNodes))
			c.expectChanged(r)
			warns(t, c.diagnostics, "Replica skipped", `"m3"`)

			// An offline node keeps its replica, even if the argument nodes lists only the online nodes.
			c = r.plan(perNode([]any{"m1", "m2"}))
			c.expectChanged(r, "nodes", "rollout_plan")
			c.expect(t, "rollout_plan.strategy", "none")
			warns(t, c.diagnostics, `"m3"`)

			to := perNode(threeNodes, values{"image": "web/1.1.0"})
			refused := r.plan(perNode(threeNodes, values{"image": "web/1.1.0", "offline_nodes": "fail"}))
			says(t, refused.diagnostics, "Change refused", `"m3"`, "offline_nodes")
			c = r.plan(to)
			c.expect(t, "instances.m3", at(r.state, "instances.m3"))
			w.mustNot("apply", r.carryOut(c))
			r.expect("instances.m3.version", "1.0.0")
			r.expect("instances.m1.version", "1.1.0")
			w.mustNot("refresh", r.refresh())
			r.plan(to).expectChanged(r)

			w.incus.OnlineMember("m3")
			w.mustNot("refresh", r.refresh())
			c = r.plan(to)
			c.expectChanged(r, "rollout_plan", "~m3")
			c.expect(t, "rollout_plan.from", "1.0.0")
			c.expect(t, "rollout_plan.to", "1.1.0")
			c.expect(t, "rollout_plan.change", "minor")
			w.mustNot("apply", r.carryOut(c))
			r.mustBeSettled(to)
		})
	}
}

func TestCreateWithAnOfflineNode(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	w.incus.OfflineMember("m3")
	r := w.app()
	config := perNode(threeNodes)
	says(t, r.plan(perNode(threeNodes, values{"offline_nodes": "fail"})).diagnostics, "Change refused", `"m3"`)
	c := r.plan(config)
	c.expect(t, "instances.m3.status", "?")
	warns(t, c.diagnostics, `"m3"`, "offline")
	w.mustNot("apply", r.carryOut(c))
	r.expect("instances.m1.status", "running")
	r.expect("instances.m3.status", "missing")
	r.mustBeSettled(config)
	w.incus.OnlineMember("m3")
	w.mustNot("refresh", r.refresh())
	c = r.plan(config)
	c.expectChanged(r, "rollout_plan", "~m3")
	w.mustNot("apply", r.carryOut(c))
	r.expect("instances.m3.status", "running")
	r.mustBeSettled(config)
}

func TestNewNodeThatIsOffline(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	r.mustApply(perNode([]any{"m1", "m2"}))
	w.incus.SetMemberStatus("m3", "Evacuated")
	w.mustNot("refresh", r.refresh())
	c := r.plan(perNode(threeNodes))
	c.expect(t, "instances.m3", "{generation=- instance=- ipv4=- ipv6=- node=m3 status=missing version=-}")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(perNode(threeNodes))
	w.incus.OnlineMember("m3")
	r.mustBeSettledAfter(perNode(threeNodes), "web-m3-g0")
}

// mustBeSettledAfter refreshes and applies. It fails if the apply does not create the instance, or if the next plan has changes.
func (r *testResource) mustBeSettledAfter(config values, instance string) {
	r.t.Helper()
	r.mustNot("refresh", r.refresh())
	r.mustApply(config)
	if !slices.Contains(r.incus.Names(), instance) {
		r.t.Errorf("the server has %v, want %s too", r.incus.Names(), instance)
	}
	r.mustBeSettled(config)
}

func TestNodeLostBetweenPlanAndApply(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	c := r.plan(perNode(threeNodes))
	w.incus.OfflineMember("m2")
	w.mustNot("apply", r.carryOut(c))
	r.expect("instances.m2.status", "missing")
	w.incus.OnlineMember("m2")
	r.mustBeSettledAfter(perNode(threeNodes), "web-m2-g1")
}

func TestCreateIsRefusedIfAllNodesAreOffline(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	w.incus.OfflineMember("m3")
	says(t, w.app().plan(perNode([]any{"m3"})).diagnostics, "Change refused", "all of its nodes are offline")
}

func TestPlacementIsKeptAsWrittenAndNodesAreComputed(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	config := counted(3, values{"cluster_group": "web"})
	c := r.plan(config)
	c.expect(t, "instances.0.node", "?")
	w.mustNot("apply", r.carryOut(c))
	r.expect("cluster_group", "web")
	r.expect("deployment_mode", "cluster")
	var nodes []string
	for key := range 3 {
		nodes = append(nodes, at(r.state, fmt.Sprintf("instances.%d.node", key)))
	}
	if slices.Sort(nodes); !slices.Equal(nodes, []string{"m1", "m1", "m2"}) {
		t.Errorf("the replicas are on %v", nodes)
	}
	r.mustBeSettled(config)

	// If an instance was moved outside of Terraform, the plan is empty, even if the new node is not in the group.
	w.edit("web-0-g0", func(i *incus.Instance) { i.Location = "m3" })
	r.mustBeSettled(config)
	r.expect("instances.0.node", "m3")

	// A changed group affects only new instances.
	other := counted(3, values{"cluster_group": "manager"})
	c = r.plan(other)
	warns(t, c.diagnostics, "web-0-g0 on m3", "does not move existing instances")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(other)
	upgraded := counted(3, values{"cluster_group": "manager", "image": "web/1.1.0"})
	r.mustApply(upgraded)
	r.expect("instances.0.node", "m1")
	r.mustBeSettled(upgraded)
}

func TestImpossiblePlacementIsRefusedAtPlan(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		config  values
		disturb func(w *world)
		summary string
		parts   []string
	}{
		"group with per-node":   {perNode(threeNodes, values{"cluster_group": "web"}), nil, "Unexpected cluster_group", []string{`group = "web"`}},
		"mode with per-node":    {perNode(threeNodes, values{"deployment_mode": "standalone"}), nil, "Unexpected deployment_mode", []string{"per-node"}},
		"mode with group":       {counted(1, values{"cluster_group": "web", "deployment_mode": "standalone"}), nil, "Unexpected deployment_mode", []string{"web"}},
		"unknown mode":          {counted(1, values{"deployment_mode": "swarm"}), nil, "Invalid Attribute Value Match", []string{"swarm"}},
		"unknown offline_nodes": {counted(1, values{"offline_nodes": "wait"}), nil, "Invalid Attribute Value Match", []string{"wait"}},
		"offline manager": {
			counted(1, values{"deployment_mode": "standalone"}),
			func(w *world) { w.incus.OfflineMember("m1") }, "Change refused", []string{"m1, which is offline"},
		},
		"group without an online node": {
			counted(1, values{"cluster_group": "manager"}),
			func(w *world) { w.incus.OfflineMember("m1") }, "Change refused", []string{`no node of cluster group "manager" is online`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			if one.disturb != nil {
				one.disturb(w)
			}
			says(t, w.app().plan(one.config).diagnostics, one.summary, one.parts...)
		})
	}
}

func TestStandaloneModePlacesReplicasOnTheManager(t *testing.T) {
	t.Parallel()
	w := newWorldUnconfigured(t, incustest.WithMembers("m1", "m2", "m3"), incustest.WithGroup("boss", "m2"))
	w.configure(values{"manager_group": "boss"})
	r := w.app()
	out := values{"deployment_mode": "standalone"}
	r.mustApply(counted(2, out))
	r.expect("deployment_mode", "standalone")
	r.expect("instances.0.node", "m2")
	r.expect("instances.1.node", "m2")
	r.mustBeSettled(counted(2, out))
	r.mustApply(counted(2, out, values{"image": "web/1.1.0"}))
	r.expect("instances.1.node", "m2")
	r.mustBeSettled(counted(2, out, values{"image": "web/1.1.0"}))

	// Without deployment_mode, the server's mode applies again.
	c := r.plan(counted(2, values{"image": "web/1.1.0"}))
	c.expectChanged(r, "deployment_mode", "rollout_plan")
	c.expect(t, "rollout_plan.strategy", "none")
	c.expect(t, "deployment_mode", "cluster")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(counted(2, values{"image": "web/1.1.0"}))
	r.mustApply(counted(3, values{"image": "web/1.1.0"}))
	r.expect("instances.2.node", "m1")
}

func TestStandaloneModeWarnsAboutReplicasOnOtherNodes(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	r.mustApply(counted(3))
	r.expect("instances.2.node", "m3")
	out := counted(3, values{"deployment_mode": "standalone"})
	c := r.plan(out)
	c.expectChanged(r, "deployment_mode", "rollout_plan")
	c.expect(t, "rollout_plan.strategy", "none")
	warns(t, c.diagnostics, "Replicas are not moved", "deployment_mode", "web-1-g0 on m2, web-2-g0 on m3", "the manager node m1")
	w.mustNot("apply", r.carryOut(c))
	r.mustBeSettled(out)

	// A plan that moves all replicas does not warn.
	out["image"] = "web/1.1.0"
	c = r.plan(out)
	if strings.Contains(texts(c.diagnostics), "not moved") {
		t.Errorf("the plan that moves all replicas warns: %s", texts(c.diagnostics))
	}
	w.mustNot("apply", r.carryOut(c))
	r.expect("instances.2.node", "m1")
}

func TestManagerGroupNeedsExactlyOneNode(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		replicas []string
		part     string
	}{"none": {nil, "has no member"}, "two": {[]string{"m1", "m2"}, "has 2 members (m1, m2)"}} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("manager", one.replicas...))
			says(t, w.app().plan(counted(1, values{"deployment_mode": "standalone"})).diagnostics, "Change refused", one.part)
			w.mustNot("an App that doesn't need a manager node", w.app().plan(counted(1)).diagnostics)
		})
	}
}

func TestModesOfAStandaloneServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	says(t, w.app().plan(web(values{"deployment_mode": "cluster"})).diagnostics, "Change refused", "the server is standalone")
	says(t, w.app().plan(web(values{"cluster_group": "web"})).diagnostics, "Change refused", "the server is not a cluster")
	r := w.app()
	r.mustApply(web())
	says(t, r.plan(web(values{"cluster_group": "web"})).diagnostics, "Change refused", "the server is not a cluster")
	says(t, r.plan(web(values{"deployment_mode": "cluster"})).diagnostics, "Change refused", "the server is standalone")
	r.plan(web(values{"deployment_mode": "standalone"})).expectChanged(r)
}

func TestSameConfigurationOnAStandaloneServer(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	r := w.app()
	config := perNode([]any{"incustest"})
	r.mustApply(config)
	r.expect("instances", "{incustest="+at(r.state, "instances.incustest")+"}")
	r.expect("instances.incustest.instance", "web-incustest-g0")
	r.mustBeSettled(config)
}

func TestServerDataSource(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		world *world
		want  string
	}{
		"cluster":    {newCluster(t), "cluster m1 default [{driver=btrfs name=default reach=local}]"},
		"standalone": {newWorld(t), "standalone incustest default [{driver=btrfs name=default reach=every-node}]"},
		"no manager": {newWorld(t, incustest.WithMembers("m1")), "cluster - default [{driver=btrfs name=default reach=local}]"},
	} {
		t.Run(name, func(t *testing.T) {
			w := one.world
			ty := w.schema.DataSourceSchemas["homelabops_server"].ValueType()
			resp, err := w.server.ReadDataSource(t.Context(), &tfprotov6.ReadDataSourceRequest{TypeName: "homelabops_server", Config: w.dynamic(ty, w.encode(ty, values{}))})
			w.must(err)
			w.mustNot("read", resp.Diagnostics)
			state := w.decode(ty, resp.State)
			got := fmt.Sprint(at(state, "mode"), " ", at(state, "manager"), " ", at(state, "project"), " ", at(state, "pools"))
			if got != one.want {
				t.Errorf("got %s, want %s", got, one.want)
			}
		})
	}
}

func TestManagerGroupFromTheEnvironment(t *testing.T) {
	t.Setenv("HOMELABOPS_MANAGER_GROUP", "boss")
	w := newWorld(t, incustest.WithMembers("m1", "m2"), incustest.WithGroup("boss", "m2"))
	r := w.app()
	r.mustApply(counted(1, values{"deployment_mode": "standalone"}))
	r.expect("instances.0.node", "m2")
}

func TestUnknownNodes(t *testing.T) {
	t.Parallel()
	// nodes is unknown if it comes from a data source that depends on a resource that is not created yet.
	w := newCluster(t)
	r := w.app()
	c := r.plan(perNode(nil, values{"nodes": later{}, "overrides": values{"m1": values{"environment": values{"A": "x"}}}}))
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "instances", "?")
	r.mustApply(perNode(threeNodes))
	c = r.plan(perNode(nil, values{"nodes": later{}}))
	w.mustNot("plan of a change", c.diagnostics)
	c.expect(t, "instances", "?")
	if c.replace {
		t.Error("with unknown nodes, the plan forces a new resource")
	}
}

func TestNodeHasOnePerNodeReplicaOfEachType(t *testing.T) {
	t.Parallel()
	named := func(name string, nodes ...any) values { return perNode(nodes, values{"name": name}) }
	t.Run("in one configuration", func(t *testing.T) {
		w := newCluster(t)
		w.mustNot("the first", w.app().plan(named("a", "m1", "m2")).diagnostics)
		says(t, w.app().plan(named("b", "m2", "m3")).diagnostics, "Change refused", `node "m2"`, `App "a"`)
		w.mustNot("on another node", w.app().plan(named("b", "m3")).diagnostics)
		w.mustNot("of another type", w.app().plan(perNode(threeNodes, values{"name": "c", "type": "agent", "health": nil})).diagnostics)
		w.mustNot("not per-node", w.app().plan(counted(3, values{"name": "d"})).diagnostics)
		says(t, w.app().plan(named("a", "m1", "m3")).diagnostics, "Change refused", `node "m3"`, `App "b"`)
		// Once App a is planned without per-node, App b can use its nodes.
		w.mustNot("the first, no longer per-node", w.app().plan(counted(1, values{"name": "a"})).diagnostics)
		w.mustNot("on the free nodes", w.app().plan(named("b", "m1", "m2", "m3")).diagnostics)
	})
	t.Run("on the server", func(t *testing.T) {
		w := newCluster(t)
		w.app().mustApply(named("a", "m1", "m2"))
		w.configure(values{}) // a new process with another configuration
		says(t, w.app().plan(named("b", "m2", "m3")).diagnostics, "Change refused", `node "m2"`, `App "a"`)
		w.mustNot("on another node", w.app().plan(named("b", "m3")).diagnostics)
		w.mustNot("not per-node", w.app().plan(counted(3, values{"name": "c"})).diagnostics)
	})
	t.Run("removed in the same configuration", func(t *testing.T) {
		w := newCluster(t)
		a := w.app()
		a.mustApply(named("a", "m1"))
		w.configure(values{})
		w.mustNot("refresh", a.refresh())
		b := w.app()
		c := b.plan(named("b", "m1"))
		w.mustNot("plan of the new App", c.diagnostics)
		w.mustNot("removal of the old App", a.destroy())
		w.mustNot("creation of the new App", b.carryOut(c))
		b.mustBeSettled(named("b", "m1"))
	})
	t.Run("renamed", func(t *testing.T) {
		w := newCluster(t)
		r := w.app()
		r.mustApply(named("a", "m1"))
		w.configure(values{})
		c := r.plan(named("b", "m1"))
		w.mustNot("plan", c.diagnostics)
		if !c.replace {
			t.Fatal("another name does not force a new resource")
		}
		// If a change forces a new resource, Terraform requests a second plan, without the old state.
		again := w.app()
		w.mustNot("plan of the new App", again.plan(named("b", "m1")).diagnostics)
	})
}

func TestDeploymentModeInState(t *testing.T) {
	t.Parallel()
	// The App was created on a standalone server, which has joined a cluster since then. State still has "standalone", but the
	// configuration does not set deployment_mode.
	w := newCluster(t)
	r := w.app()
	r.mustApply(counted(1))
	state := fields(r.state)
	state["deployment_mode"] = tftypes.NewValue(tftypes.String, "standalone")
	r.state, r.private = tftypes.NewValue(r.appSchema(), state), nil
	w.mustNot("refresh", r.refresh())
	r.expect("deployment_mode", "cluster")
	r.mustBeSettled(counted(1))
}

func TestClusterWithoutQuorumKeepsState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, clusterWithoutQuorumKeepsState)
}

func clusterWithoutQuorumKeepsState(t *testing.T) {
	const leaderless = "Failed to begin transaction: failed to create cowsql connection: no available cowsql leader server found"
	w := newCluster(t)
	r := w.app()
	r.mustApply(counted(1))
	before := r.state
	lose := func(w *world) { w.incus.FailNth(0, incustest.To("GET", "/1.0/instances"), 503, leaderless) }
	lose(w)
	says(t, r.refresh(), "Cluster has no quorum", "continue to serve", "How to recover a cluster", leaderless)
	if !r.state.Equal(before) {
		t.Errorf("state is %s", r.state)
	}
	// On a standalone server, the same error does not mean a lost quorum.
	alone := newWorld(t)
	other := alone.app()
	other.mustApply(web(values{"endpoint": nil}))
	lose(alone)
	says(t, other.refresh(), "Incus request failed", leaderless)
}

func TestHostFolderOfPerNodeReplicas(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.app()
	folder := values{"devices": values{"logs": values{"type": "disk", "source": "/srv/logs", "path": "/logs"}}}
	config := perNode(threeNodes, folder)
	c := r.plan(config)
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "class", "exclusive")
	w.mustNot("create", r.carryOut(c))
	says(t, r.plan(perNode(threeNodes, folder, values{"image": "web/1.1.0"})).diagnostics, "Change refused", "folder /srv/logs of the host", "allow_downtime")
	r.mustApply(perNode(threeNodes, folder, values{"image": "web/1.1.0", "rollout": values{"allow_downtime": true}}))
	says(t, w.app().validate(web(folder, values{"replicas": 3})), "Several writers", "(0, 1, 2)")
}

// The node of an instance is offline, but the server answers.
func TestOfflineNodeIsNotReportedAsOfflineServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, offlineNodeIsNotReportedAsOfflineServer)
}

func offlineNodeIsNotReportedAsOfflineServer(t *testing.T) {
	w := newCluster(t)
	r, m := w.app(), w.machine()
	r.mustApply(counted(1))
	m.mustApply(nas())
	for _, name := range []string{"web-g0", "nas"} {
		i, _ := w.incus.Instance(name)
		w.incus.OfflineMember(i.Location)
	}
	says(t, w.app().importBy("web", nil), "Node is offline", `import App "web"`, "web-g0", "Bring the node back")
	says(t, w.machine().importBy("nas", nil), "Node is offline", `import instance "nas"`, "Bring the node back")
	says(t, r.destroy(), "Node is offline", `App "web"`, "the node of web-g0 can't be reached", "Nothing was changed", "Bring the node back")
	says(t, m.destroy(), "Node is offline", `Instance "nas"`, "the node of nas can't be reached")
	c := w.app().plan(counted(1))
	if said := texts(c.diagnostics); !strings.Contains(said, "node is offline") || strings.Contains(said, "not reachable") {
		t.Errorf("the plan of an App whose instances may be on the offline node says: %s", said)
	}
	// A missing instance is not reported as offline.
	says(t, w.app().importBy("other", nil), "No such App")
	says(t, w.machine().importBy("other", nil), "No such instance")
}

// The argument node of a homelabops_instance changes while the old node is offline.
func TestInstanceMovesAfterItsNodeReturns(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.machine()
	r.mustApply(nas(probed, values{"node": "m1"}))
	to := nas(probed, values{"node": "m2"})
	w.incus.OfflineMember("m1")
	w.mustNot("refresh", r.refresh())
	if hasError(r.apply(to)) {
		return // refusing the change is fine too
	}
	w.incus.OnlineMember("m1")
	w.mustNot("refresh", r.refresh())
	c := r.plan(to)
	w.mustNot("plan", c.diagnostics)
	if c.empty(r) {
		t.Errorf("after the return of the node the plan is empty, but the instance with node = %s is on %s", at(r.state, "node"), at(r.state, "location"))
	}
}
