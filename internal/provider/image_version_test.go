package provider_test

import (
	"net/http"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// readingPostgres is plainPostgres, and reads the version in its images.
type readingPostgres struct{ plainPostgres }

func (readingPostgres) ImageVersion(env map[string]string) string {
	return postgres.Renderer{}.ImageVersion(env)
}

// newWorldWithVersions has an image work:db:TAG for each tag, with that version of PostgreSQL.
func newWorldWithVersions(t *testing.T, versions map[string]string) *World {
	t.Helper()
	types, err := renderer.NewRegistry(readingPostgres{})
	if err != nil {
		t.Fatal(err)
	}
	w := NewWorldOf(t, types, currentIncus)
	w.RestartWithWork()
	for tag, version := range versions {
		w.PushPostgres(tag, version)
	}
	return w
}

func TestVersionInTheImageDecidesInsteadOfTheTag(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"stable": "17.5", "patched": "17.6", "latest": "18.1", "old": "16.9", "17-wrong": "18.0"})
	r := w.App()
	r.MustApply(postgresAt("stable"))
	r.Expect("instances.0.version", "17.5")
	r.MustBeSettled(postgresAt("stable"))
	Says(t, r.Plan(postgresAt("latest")).Diagnostics, "Change refused", "contains version 18.1", "runs 17.5", "major upgrade")
	Says(t, r.Plan(postgresAt("17-wrong")).Diagnostics, "Change refused", "contains version 18.0", "major upgrade")
	Says(t, r.Plan(postgresAt("old")).Diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	r.MustApply(postgresAt("patched"))
	r.MustBeSettled(postgresAt("patched"))
}

func TestTagThatMovesToAnotherMajorVersionAfterThePlanIsRefused(t *testing.T) {
	t.Parallel()
	for _, reachable := range []bool{true, false} {
		w := newWorldWithVersions(t, map[string]string{"17.5": "17.5", "latest": "17.6"})
		if !reachable {
			w.Incus.Registry().Fail(http.StatusInternalServerError)
		}
		r := w.App()
		r.MustApply(postgresAt("17.5"))
		planned := r.Plan(postgresAt("latest"))
		w.MustNot("plan", planned.Diagnostics)
		w.PushPostgres("latest", "18.1")
		w.RestartWithWork()
		before, err := w.Incus.Client(t).GetImages(t.Context())
		w.Must(err)
		w.Incus.ResetRequests()
		Says(t, r.CarryOut(planned), "Change refused", "contains version 18.1", "Nothing was changed")
		w.KeepsRunning()
		if images, err := w.Incus.Client(t).GetImages(t.Context()); err != nil || len(images) != len(before) {
			t.Errorf("the server has the images %v, %v", images, err)
		}
	}
}

func TestVersionThatContradictsTheImage(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"custom": "17.5", "v0.3.0": "17.5"})
	Says(t, w.App().Plan(With(postgresAt("custom"), "version", "16.4")).Diagnostics, "Change refused", "contains version 17.5", `is "16.4"`)
	for _, version := range []string{"17", "17.2", "pg17"} {
		if said := Texts(w.App().Plan(With(postgresAt("custom"), "version", version)).Diagnostics); said != "" {
			t.Errorf("version %s: %s", version, said)
		}
	}

	// This tag is the version of something else. Such an App works, so it isn't refused.
	r := w.App()
	Warns(t, r.Plan(postgresAt("v0.3.0")).Diagnostics, "Version found in the image", "contains version 17.5")
	r.MustApply(postgresAt("v0.3.0"))
}

func TestAppWithAWrongVersionCanStillBeUpdated(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"17.5": "17.5", "patched": "17.6"})
	r := w.App()
	r.MustApply(postgresAt("17.5"))
	w.Edit("db", func(i *incus.Instance) { i.Config[app.KeyVersion] = "16.4" }) // earlier releases accepted any version
	w.NextCommand()
	w.MustNot("refresh", r.Refresh())
	wrong := With(postgresAt("patched"), "version", "16.4")
	Warns(t, r.Plan(wrong).Diagnostics, "Version found in the image", "contains version 17.6")
	r.MustApply(wrong)
}

func TestVersionLabelIsOnlyAHint(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	const label = "org.opencontainers.image.version"
	w.Incus.AddContainerImage(WorkRegistry, "web:stable", app.ImageConfig{Labels: map[string]string{label: "2.4.1"}})
	inherited := map[string]string{label: "24.04"}
	w.Incus.AddContainerImage(WorkRegistry, "web:ubuntu", app.ImageConfig{Labels: inherited})
	Warns(t, w.App().Plan(containerApp(Values{"image": "work:web:stable", "version": "3.0"})).Diagnostics, "Version found in the image", "2.4.1")
	r := w.App()
	for image, version := range map[string]string{"work:web:stable": "2.4.1", "work:web:ubuntu": ""} {
		r.MustApply(containerApp(Values{"image": image}))
		r.MustBeSettled(containerApp(Values{"image": image}))
		if i, _ := w.Incus.Instance(w.Incus.Names()[0]); i.Config[app.KeyVersion] != version {
			t.Errorf("%s has the version %q, want %q", image, i.Config[app.KeyVersion], version)
		}
	}
}
