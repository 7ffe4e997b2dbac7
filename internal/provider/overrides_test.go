package provider_test

import (
	"maps"
	"testing"

	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestOverridesAreAddedToTheApp(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	own := func(role string) Values {
		return Values{"overrides": Values{
			"m2": Values{"environment": Values{"ROLE": role, "LOG": "debug", "N": 3}, "files": Values{"/etc/own": Values{"content": "x", "mode": "0400", "uid": 7}}},
			"m3": nil,
		}}
	}
	r.MustApply(perNode(threeNodes, own("first")))
	if got := w.EnvironmentOf("web-m2-g0") + "; " + w.EnvironmentOf("web-m1-g0"); got != "LOG=debug N=3 ROLE=first; LOG=info" {
		t.Errorf("the environments are %s", got)
	}
	if content, file, there := w.Incus.File("web-m2-g0", "/etc/own"); !there || string(content) != "x" || file.Mode != 0o400 || file.UID != 7 {
		t.Errorf("the file is %q, %+v", content, file)
	}
	r.MustBeSettled(perNode(threeNodes, own("first")))

	// A changed override replaces only the replica that it belongs to.
	c := r.Plan(perNode(threeNodes, own("second")))
	c.ExpectChanged(r, "overrides", "rollout_plan", "~m2")
	w.MustNot("apply", r.CarryOut(c))
	r.Expect("instances.m2.instance", "web-m2-g1")
	r.MustBeSettled(perNode(threeNodes, own("second")))
}

func TestOverriddenParamsAreMergedWithTheParamsOfTheApp(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	config := func(own Values) Values {
		return perNode([]any{"m1", "m2"}, Values{
			"type": "static-site", "params": Values{"port": 8080, "root": "/srv", "content": Values{"index.html": "hello"}},
			"overrides": Values{"m2": Values{"params": own}}, "health": Values{"exec": Values{"command": []any{"healthy"}}},
		})
	}
	r.MustApply(config(Values{"content": Values{"index.html": "bye"}}))
	for instance, want := range map[string]string{"web-m1-g0": "hello", "web-m2-g0": "bye"} {
		if content, _, there := w.Incus.File(instance, "/srv/index.html"); !there || string(content) != want {
			t.Errorf("%s has %q (%t), want %q", instance, content, there, want)
		}
	}
	Says(t, r.Plan(config(Values{"prot": 1})).Diagnostics, "Unknown parameter", `overrides["m2"].params.prot`, `"port"`)
	Says(t, r.Plan(config(Values{"port": "x"})).Diagnostics, "Wrong parameter type", `overrides["m2"].params.port`)
}

func TestErrorsInOverridesNameTheArgument(t *testing.T) {
	t.Parallel()
	own := func(key string, of any) Values { return Values{"overrides": Values{key: of}} }
	for name, one := range map[string]struct {
		config  Values
		summary string
		parts   []string
	}{
		"ordinal too high":          {Counted(2, own("2", Values{})), "Unknown replica", []string{`overrides has an entry for replica "2"`, `"0" and "1"`}},
		"node of an App by count":   {Counted(1, own("m1", Values{})), "Unknown replica", []string{`"m1"`, `"0"`}},
		"ordinal of a per-node App": {perNode([]any{"m1", "m2"}, own("0", Values{})), "Unknown replica", []string{`"m1" and "m2"`}},
		"node without a replica":    {perNode([]any{"m1", "m2"}, own("m3", Values{})), "Unknown replica", []string{`overrides has an entry for replica "m3"`, `"m1" and "m2"`}},
		"no object":                 {Counted(1, Values{"overrides": "x"}), "Wrong type", []string{"overrides must be an object"}},
		"replica that is a text":    {Counted(1, own("0", "x")), "Wrong type", []string{`overrides["0"]`, "environment, files and params"}},
		"unknown argument":          {Counted(1, own("0", Values{"image": "x"})), "Unknown argument", []string{`"image"`}},
		"reserved variable":         {Counted(1, own("0", Values{"environment": Values{"HOMELABOPS_APP": "x"}})), "Reserved environment variable", []string{`overrides["0"].environment.HOMELABOPS_APP`}},
		"variable that is a list":   {Counted(1, own("0", Values{"environment": Values{"A": []any{"x"}}})), "Wrong parameter type", []string{`overrides["0"].environment["A"]`}},
		"file that is a text":       {Counted(1, own("0", Values{"files": Values{"/a": "x"}})), "Wrong type", []string{`overrides["0"].files["/a"]`, "content"}},
		"file without content":      {Counted(1, own("0", fileWith("/a", Values{}))), "Invalid file content", []string{`overrides["0"].files["/a"]`}},
		"file with a bad mode":      {Counted(1, own("0", Values{"files": Values{"/a": Values{"content": "x", "mode": "rw"}}})), "Invalid parameter", []string{`overrides["0"].files["/a"].mode`, "0644"}},
		"file below a volume": {
			Counted(1, own("0", Values{"files": Values{"/data": Values{"content": "x"}}}), storing("/data")),
			"File below a volume", []string{`overrides["0"].files["/data"]`, "mounted at this path"},
		},
		"relative file":          {Counted(1, own("0", Values{"files": Values{"a": Values{"content": "x"}}})), "Invalid file path", []string{`overrides["0"].files["a"]`}},
		"params that are a text": {Counted(1, own("0", Values{"params": "x"})), "Wrong type", []string{`overrides["0"].params`}},
	} {
		t.Run(name, func(t *testing.T) {
			Says(t, newCluster(t).App().Plan(one.config).Diagnostics, one.summary, one.parts...)
		})
	}
}

func TestOverridesOfAnOfflineNodeAreAccepted(t *testing.T) {
	t.Parallel()
	w := newCluster(t)
	r := w.App()
	own := Values{"overrides": Values{"m3": Values{"environment": Values{"A": "x"}}}}
	r.MustApply(perNode(threeNodes, own))
	w.Incus.OfflineMember("m3")
	w.MustNot("refresh", r.Refresh())
	c := r.Plan(perNode([]any{"m1", "m2"}, own)) // as if "nodes" came from a data source that lists only online nodes
	c.ExpectChanged(r, "nodes", "rollout_plan")
	w.MustNot("apply", r.CarryOut(c))
	w.Incus.OnlineMember("m3")
	w.MustNot("refresh", r.Refresh())
	c = r.Plan(perNode(threeNodes, own))
	c.ExpectChanged(r, "nodes", "rollout_plan")
}

func TestUnknownOverrides(t *testing.T) {
	t.Parallel()
	for name, own := range map[string]any{
		"all":         Later{},
		"a replica":   Values{"m1": Later{}},
		"a variable":  Values{"m1": Values{"environment": Values{"A": Later{}}}},
		"params":      Values{"m1": Values{"params": Later{}}},
		"a content":   Values{"m1": Values{"files": Values{"/a": Values{"content": Later{}}}}},
		"of no nodes": Values{"m9": Values{"environment": Values{"A": Later{}}}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			r := w.App()
			c := r.Plan(perNode([]any{"m1"}, Values{"overrides": own}))
			if name == "of no nodes" {
				Says(t, c.Diagnostics, "Unknown replica", "m9")
				return
			}
			w.MustNot("plan", c.Diagnostics)
			c.Expect(t, "instances", "?")
		})
	}
}

func TestSomeSettingsMustBeEqualOnAllReplicas(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	db := func(own, secrets Values) Values {
		all := Values{"superuser": "a", "replication": "b"}
		maps.Copy(all, secrets)
		return Values{
			"name": "db", "type": "postgres", "image": "web/1.0.0", "replicas": 2, "upstreams": Values{"dcs": Values{"app": "dcs"}},
			"secrets_wo": all, "secrets_wo_version": 1, "params": Values{"postgresql": Values{"max_connections": 50}}, "overrides": Values{"1": Values{"params": own}},
		}
	}
	for _, c := range []struct {
		config Values
		part   string
	}{
		{db(Values{"scope": "other"}, nil), "the same scope"},
		{db(Values{"port": 5433}, nil), "the same port"},
		{db(Values{"synchronous": false}, nil), "the same synchronous"},
		{db(Values{"postgresql": Values{"work_mem": "8MB"}}, nil), "the setting max_connections"},
		{db(Values{}, Values{"1/superuser": "c"}), "the same passwords"},
		{Values{"name": "dcs", "type": "etcd", "image": "web/1.0.0", "replicas": 3, "overrides": Values{"1": Values{"params": Values{"peer_port": 3380}}}}, "the same peer_port"},
	} {
		Says(t, w.App().Plan(c.config).Diagnostics, "Replicas must not differ", `"1"`, c.part)
	}
	w.MustNot("plan", w.App().Plan(db(Values{"postgresql": Values{"max_connections": "50", "work_mem": "8MB"}, "max_lag": 100}, nil)).Diagnostics)
}
