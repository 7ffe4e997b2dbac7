package provider_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// quorumType is a simple App type with the name and class of etcd, and with one configuration file.
type quorumType struct{}

func (quorumType) Type() renderer.Type {
	return renderer.Type{Name: "etcd", Versions: version.Etcd,
		Class: app.QuorumMember, Params: []renderer.Param{{Name: "conf", Kind: renderer.String}}}
}

func (quorumType) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	spec := renderer.Base(a, id)
	return spec, spec.AddFiles(renderer.File{Path: "/etc/etcd.conf", Content: a.Params.String("conf")})
}

func (quorumType) Healthy(ctx context.Context, look renderer.Look, a renderer.App, t renderer.Target) error {
	return look.Exec(ctx, t, *a.Health.Exec)
}

func (quorumType) Promote(_ context.Context, h renderer.Handover) error {
	return nil
}

func (quorumType) Preflight(context.Context, renderer.Cluster, renderer.ClusterStep) error {
	return nil
}
func (quorumType) Join(context.Context, renderer.Cluster) error  { return nil }
func (quorumType) Leave(context.Context, renderer.Cluster) error { return nil }

func (quorumType) Order(_ context.Context, _ renderer.Cluster, keys []string) ([]string, error) {
	return keys, nil
}

func quorum(image, conf string) values {
	return values{
		"name": "kv", "type": "etcd", "image": image, "replicas": 1, "params": values{"conf": conf},
		"health": values{"exec": values{"command": []any{"healthy"}}},
	}
}

func TestPlanAppliesVersionRules(t *testing.T) { synctest.Test(t, planAppliesVersionRules) }

func planAppliesVersionRules(t *testing.T) {
	types, err := renderer.NewRegistry(quorumType{})
	if err != nil {
		t.Fatal(err)
	}
	w := newWorldOf(t, types)
	w.configure(values{})
	for _, v := range []string{"3.4.23-4", "3.5.16-4", "3.6.0", "latest"} {
		w.incus.AddImage("kv/"+v, "")
	}
	r := w.app()
	r.mustApply(quorum("kv/3.4.23-4", "one"))
	r.mustBeSettled(quorum("kv/3.4.23-4", "one"))

	c := r.plan(quorum("kv/3.5.16-4", "one"))
	w.mustNot("plan of one step", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "quorum")
	c.expect(t, "rollout_plan.change", "minor")
	c = r.plan(quorum("kv/3.4.23-4", "two"))
	w.mustNot("plan of another configuration", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "quorum")
	c.expect(t, "rollout_plan.change", "same")

	for what, one := range map[string]struct {
		config values
		text   string
	}{
		"a step that skips a release": {quorum("kv/3.6.0", "one"), `App "kv": 3.4.23-4 → 3.6.0 (minor change): etcd can only be upgraded by one minor release at a time, but 3.4.23-4 → 3.6.0 skips 3.5. ` +
			"Apply these versions one after the other: 3.5, 3.6.\n\nNothing was changed."},
		"an unknown version": {quorum("kv/latest", "one"), `App "kv": 3.4.23-4 → unknown (unknown change): this App type can only be updated between known versions, and the new version is unknown. ` +
			"Set the version argument to the version in the new image.\n\nNothing was changed."},
		"image and configuration at once": {quorum("kv/3.5.16-4", "two"), `App "kv": 3.4.23-4 → 3.5.16-4 (minor change): image (kv/3.4.23-4 → kv/3.5.16-4) and configuration (file /etc/etcd.conf) can't change in the same apply for this App type. ` +
			"Apply image = \"kv/3.5.16-4\" alone first, then the other changes. If the new image needs the other changes, apply those first.\n\nNothing was changed."},
	} {
		says(t, r.plan(one.config).diagnostics, "Change refused", one.text)
		if t.Failed() {
			t.Fatal(what)
		}
	}
}

func TestPrometheusDowngradeIsRefusedIfItCannotReadTheData(t *testing.T) {
	t.Parallel()
	synctest.Test(t, prometheusDowngradeIsRefusedForItsData)
}

func prometheusDowngradeIsRefusedForItsData(t *testing.T) {
	w := newWorld(t)
	for _, v := range []string{"2.53.3", "2.55.1", "3.5.0"} {
		w.incus.AddImage("prometheus/"+v, v)
	}
	metrics := func(version string) values {
		return values{
			"name": "metrics", "type": "prometheus", "image": "prometheus/" + version, "replicas": 1,
			"params":  values{"config": "global: {}\n"},
			"volumes": values{"data": values{"path": "/var/lib/prometheus"}},
			"health":  values{"exec": values{"command": []any{"healthy"}}},
			"rollout": values{"allow_downtime": true},
		}
	}
	r := w.app()
	r.mustApply(metrics("2.53.3"))
	c := r.plan(metrics("3.5.0"))
	w.mustNot("plan of the new major version", c.diagnostics)
	warns(t, c.diagnostics, "Version change", `App "metrics": 2.53.3 → 3.5.0: 2.53.3 may not be able to read the data of 3.5.0`)
	w.mustNot("update", r.carryOut(c))
	says(t, r.plan(metrics("2.53.3")).diagnostics, "Change refused", `App "metrics": 3.5.0 → 2.53.3 (downgrade change): Prometheus 2.53.3 can't read the data of Prometheus 3. Use 2.55`, "Nothing was changed")
	c = r.plan(metrics("2.55.1"))
	w.mustNot("plan of a supported downgrade", c.diagnostics)
	c.expect(t, "rollout_plan.strategy", "recreate")
	c.expect(t, "rollout_plan.change", "downgrade")
}

func TestPlanWarnsIfOnlyTheImageHasTheVersion(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.incus.AddImage("web", "3.1.4")
	r := w.app()
	r.mustApply(web())
	c := r.plan(web(values{"image": "web"}))
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "rollout_plan.change", "unknown")
	c.expect(t, "rollout_plan.from", "1.0.0")
	c.expect(t, "rollout_plan.to", "-")
	warns(t, c.diagnostics, `contains version 3.1.4`)
	if said := texts(r.plan(web(values{"image": "web", "version": "3.1.4"})).diagnostics); strings.Contains(said, "contains version") {
		t.Errorf("the plan warns although version is set: %s", said)
	}
}
