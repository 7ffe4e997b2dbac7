package provider_test

import (
	"maps"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// plainPostgres has the name and class of a single PostgreSQL server. It can't upgrade data.
type plainPostgres struct{ follower }

func (plainPostgres) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.ExclusiveHolder}
}

func (plainPostgres) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	return renderer.Base(a, id), nil
}

func newPostgresWorld(t *testing.T, tags ...string) *World {
	t.Helper()
	types, err := renderer.NewRegistry(plainPostgres{})
	if err != nil {
		t.Fatal(err)
	}
	w := NewWorldOf(t, types, incustest.WithExtensions("instance_oci"))
	w.Configure(Values{"image_remotes": Values{"work": Values{"server": "https://registry.example.net", "protocol": "oci"}}})
	for _, tag := range tags {
		w.Incus.AddRemoteImage("https://registry.example.net", "oci", "db:"+tag, "")
	}
	return w
}

func postgresAt(tag string) Values {
	return Values{"name": "db", "type": "postgres", "image": "work:db:" + tag, "replicas": 1}
}

func TestVersionOfPostgresDecidesInTagsOfExtensions(t *testing.T) {
	t.Parallel()
	w := newPostgresWorld(t, "0.8.1-pg17", "0.9.0-pg17")
	r := w.App()
	r.MustApply(postgresAt("0.8.1-pg17"))
	// Earlier releases stored the same text, so their Apps plan no change.
	r.Expect("version", "0.8.1-pg17")
	r.Expect("instances.0.version", "0.8.1-pg17")

	Says(t, r.Plan(postgresAt("0.8.1-pg18")).Diagnostics, "Change refused", "does not support major upgrades")
	Says(t, r.Plan(postgresAt("0.9.0-pg16")).Diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	r.MustApply(postgresAt("0.9.0-pg17"))
	r.Expect("rollout_plan.change", "patch")
	r.Expect("rollout_plan.strategy", "recreate")
}

func TestPostgresWithoutAStoredVersionPlansNoChange(t *testing.T) {
	t.Parallel()
	w := newPostgresWorld(t, "pg17", "pg17-bookworm")
	r := w.App()
	r.MustApply(postgresAt("pg17"))
	r.Expect("version", "pg17")

	// Earlier releases found no version in this tag.
	w.Edit("db", func(i *incus.Instance) { delete(i.Config, app.KeyVersion) })
	r.State = withNull(r.State, "version")
	r.MustBeSettled(postgresAt("pg17"))

	Says(t, r.Plan(postgresAt("pg18")).Diagnostics, "Change refused", "from pg17 to pg18", "does not support major upgrades")
	Says(t, r.Plan(postgresAt("pg16")).Diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	described := postgresAt("pg17")
	described["description"] = "updated in place"
	r.MustApply(described)
	r.MustBeSettled(described)
	r.MustApply(postgresAt("pg17-bookworm"))
	r.Expect("rollout_plan.change", "patch")
	r.MustBeSettled(postgresAt("pg17-bookworm"))
}

// withNull returns a state in which an attribute is null.
func withNull(state tftypes.Value, name string) tftypes.Value {
	all := maps.Clone(Fields(state))
	all[name] = tftypes.NewValue(all[name].Type(), nil)
	return tftypes.NewValue(state.Type(), all)
}
