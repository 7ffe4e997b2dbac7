package provider_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// plainPostgres has the name and class of a single PostgreSQL server. It can't upgrade data.
type plainPostgres struct{ follower }

func (plainPostgres) Type() renderer.Type {
	return renderer.Type{Name: "postgres", Versions: version.PostgreSQL, Class: app.ExclusiveHolder}
}

func (plainPostgres) Desired(a renderer.App, id app.Identity) (renderer.Spec, error) {
	return renderer.Base(a, id), nil
}

func newPostgresWorld(t *testing.T, tags ...string) *world {
	t.Helper()
	types, err := renderer.NewRegistry(plainPostgres{})
	if err != nil {
		t.Fatal(err)
	}
	w := newWorldOf(t, types, incustest.WithExtensions("instance_oci"))
	w.configure(values{"image_remotes": values{"work": values{"server": "https://registry.example.net", "protocol": "oci"}}})
	for _, tag := range tags {
		w.incus.AddRemoteImage("https://registry.example.net", "oci", "db:"+tag, "")
	}
	return w
}

func postgresAt(tag string) values {
	return values{"name": "db", "type": "postgres", "image": "work:db:" + tag, "replicas": 1}
}

func TestVersionOfPostgresDecidesInTagsOfExtensions(t *testing.T) {
	t.Parallel()
	w := newPostgresWorld(t, "0.8.1-pg17", "0.9.0-pg17")
	r := w.app()
	r.mustApply(postgresAt("0.8.1-pg17"))
	// Earlier releases stored the same text, so their Apps plan no change.
	r.expect("version", "0.8.1-pg17")
	r.expect("instances.0.version", "0.8.1-pg17")

	says(t, r.plan(postgresAt("0.8.1-pg18")).diagnostics, "Change refused", "does not support major upgrades")
	says(t, r.plan(postgresAt("0.9.0-pg16")).diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	r.mustApply(postgresAt("0.9.0-pg17"))
	r.expect("rollout_plan.change", "patch")
	r.expect("rollout_plan.strategy", "recreate")
}

func TestPostgresWithoutAStoredVersionPlansNoChange(t *testing.T) {
	t.Parallel()
	w := newPostgresWorld(t, "pg17", "pg17-bookworm")
	r := w.app()
	r.mustApply(postgresAt("pg17"))
	r.expect("version", "pg17")

	// Earlier releases found no version in this tag.
	w.edit("db", func(i *incus.Instance) { delete(i.Config, app.KeyVersion) })
	r.state = withNull(r.state, "version")
	r.mustBeSettled(postgresAt("pg17"))

	says(t, r.plan(postgresAt("pg18")).diagnostics, "Change refused", "from pg17 to pg18", "does not support major upgrades")
	says(t, r.plan(postgresAt("pg16")).diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	described := postgresAt("pg17")
	described["description"] = "updated in place"
	r.mustApply(described)
	r.mustBeSettled(described)
	r.mustApply(postgresAt("pg17-bookworm"))
	r.expect("rollout_plan.change", "patch")
	r.mustBeSettled(postgresAt("pg17-bookworm"))
}

func TestPlanNamesAChangeOfTheCLibrary(t *testing.T) {
	t.Parallel()
	w := newPostgresWorld(t, "17.6")
	r := w.app()
	r.mustApply(postgresAt("17.6"))
	warns(t, r.plan(postgresAt("17.6-alpine")).diagnostics, "Version change", "17.6 → 17.6-alpine", "C library", "REINDEX")
	pinned := postgresAt("17.6-alpine")
	pinned["version"] = "17.6"
	warns(t, r.plan(pinned).diagnostics, "Version change", "C library")
	warns(t, r.plan(postgresAt("alpine")).diagnostics, "Version change", `App "db": the `, "C library")
	if said := texts(r.plan(postgresAt("17.7")).diagnostics); strings.Contains(said, "C library") {
		t.Errorf("the distribution stays, but the plan says:\n%s", said)
	}
}

// withNull returns a state in which an attribute is null.
func withNull(state tftypes.Value, name string) tftypes.Value {
	all := maps.Clone(fields(state))
	all[name] = tftypes.NewValue(all[name].Type(), nil)
	return tftypes.NewValue(state.Type(), all)
}
