package provider_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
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

func (quorumType) Healthy(ctx context.Context, look renderer.Prober, a renderer.App, t renderer.Target) error {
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

func quorum(image, conf string) Values {
	return Values{
		"name": "kv", "type": "etcd", "image": image, "replicas": 1, "params": Values{"conf": conf},
		"health": Values{"exec": Values{"command": []any{"healthy"}}},
	}
}

func TestPlanAppliesVersionRules(t *testing.T) { synctest.Test(t, planAppliesVersionRules) }

func planAppliesVersionRules(t *testing.T) {
	types, err := renderer.NewRegistry(quorumType{})
	if err != nil {
		t.Fatal(err)
	}
	w := NewWorldOf(t, types)
	w.Configure(Values{})
	for _, v := range []string{"3.4.23-4", "3.5.16-4", "3.6.0", "latest"} {
		w.Incus.AddImage("kv/"+v, "")
	}
	r := w.App()
	r.MustApply(quorum("kv/3.4.23-4", "one"))
	r.MustBeSettled(quorum("kv/3.4.23-4", "one"))

	c := r.Plan(quorum("kv/3.5.16-4", "one"))
	w.MustNot("plan of one step", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "quorum")
	c.Expect(t, "rollout_plan.change", "minor")
	c = r.Plan(quorum("kv/3.4.23-4", "two"))
	w.MustNot("plan of another configuration", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "quorum")
	c.Expect(t, "rollout_plan.change", "same")

	for what, one := range map[string]struct {
		config Values
		text   string
	}{
		"a step that skips a release": {quorum("kv/3.6.0", "one"), `App "kv": 3.4.23-4 → 3.6.0 (minor change): etcd can only be upgraded by one minor release at a time, but 3.4.23-4 → 3.6.0 skips 3.5. ` +
			"Apply these versions one after the other: 3.5, 3.6.\n\nNothing was changed."},
		"an unknown version": {quorum("kv/latest", "one"), `App "kv": 3.4.23-4 → unknown (unknown change): this App type can only be updated between known versions, and the new version is unknown. ` +
			"Set the version argument to the version in the new image.\n\nNothing was changed."},
		"image and configuration at once": {quorum("kv/3.5.16-4", "two"), `App "kv": 3.4.23-4 → 3.5.16-4 (minor change): image (kv/3.4.23-4 → kv/3.5.16-4) and configuration (file /etc/etcd.conf) can't change in the same apply for this App type. ` +
			"Apply image = \"kv/3.5.16-4\" alone first, then the other changes. If the new image needs the other changes, apply those first.\n\nNothing was changed."},
	} {
		Says(t, r.Plan(one.config).Diagnostics, "Change refused", one.text)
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
	w := NewWorld(t)
	for _, v := range []string{"2.53.3", "2.55.1", "3.5.0"} {
		w.Incus.AddImage("prometheus/"+v, v)
	}
	metrics := func(version string) Values {
		return Values{
			"name": "metrics", "type": "prometheus", "image": "prometheus/" + version, "replicas": 1,
			"params":  Values{"config": "global: {}\n"},
			"volumes": Values{"data": Values{"path": "/var/lib/prometheus"}},
			"health":  Values{"exec": Values{"command": []any{"healthy"}}},
			"rollout": Values{"allow_downtime": true},
		}
	}
	r := w.App()
	r.MustApply(metrics("2.53.3"))
	c := r.Plan(metrics("3.5.0"))
	w.MustNot("plan of the new major version", c.Diagnostics)
	Warns(t, c.Diagnostics, "Version change", `App "metrics": 2.53.3 → 3.5.0: 2.53.3 may not be able to read the data of 3.5.0`)
	w.MustNot("update", r.CarryOut(c))
	Says(t, r.Plan(metrics("2.53.3")).Diagnostics, "Change refused", `App "metrics": 3.5.0 → 2.53.3 (downgrade change): Prometheus 2.53.3 can't read the data of Prometheus 3. Use 2.55`, "Nothing was changed")
	c = r.Plan(metrics("2.55.1"))
	w.MustNot("plan of a supported downgrade", c.Diagnostics)
	c.Expect(t, "rollout_plan.strategy", "recreate")
	c.Expect(t, "rollout_plan.change", "downgrade")
}

func TestPlanWarnsIfOnlyTheImageHasTheVersion(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	w.Incus.AddImage("web", "3.1.4")
	r := w.App()
	r.MustApply(Web())
	c := r.Plan(Web(Values{"image": "web"}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "rollout_plan.change", "unknown")
	c.Expect(t, "rollout_plan.from", "1.0.0")
	c.Expect(t, "rollout_plan.to", "-")
	Warns(t, c.Diagnostics, `contains version 3.1.4`)
	if said := Texts(r.Plan(Web(Values{"image": "web", "version": "3.1.4"})).Diagnostics); strings.Contains(said, "contains version") {
		t.Errorf("the plan warns although version is set: %s", said)
	}
}

// ReplicatedFolders implements renderer.Clustered.
func (quorumType) ReplicatedFolders(renderer.App) []string { return []string{"/var/lib/etcd"} }
