package provider_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer/types/postgres"
)

// readingPostgres is plainPostgres, and reads the version in its images.
type readingPostgres struct{ plainPostgres }

func (readingPostgres) ImageVersion(env map[string]string) string {
	return postgres.Renderer{}.ImageVersion(env)
}

// newWorldWithVersions has an image work:db:TAG for each tag, with that version of PostgreSQL.
func newWorldWithVersions(t *testing.T, versions map[string]string) *world {
	t.Helper()
	types, err := renderer.NewRegistry(readingPostgres{})
	if err != nil {
		t.Fatal(err)
	}
	w := newWorldOf(t, types, currentIncus)
	w.restartWithWork()
	for tag, version := range versions {
		w.pushPostgres(tag, version)
	}
	return w
}

func (w *world) pushPostgres(tag, version string) {
	major, _, _ := strings.Cut(version, ".")
	w.incus.AddContainerImage(workRegistry, "db:"+tag, app.ImageConfig{Env: map[string]string{"PG_MAJOR": major, "PG_VERSION": version + "-1.pgdg13+1"}})
}

// keepsRunning checks that no request has changed an instance since the last ResetRequests.
func (w *world) keepsRunning() {
	w.t.Helper()
	for _, request := range w.incus.Requests() {
		if request.Method != http.MethodGet && strings.Contains(request.Path, "/instances") {
			w.t.Errorf("the apply sent %v", request)
		}
	}
}

func TestVersionInTheImageDecidesInsteadOfTheTag(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"stable": "17.5", "patched": "17.6", "latest": "18.1", "old": "16.9", "17-wrong": "18.0"})
	r := w.app()
	r.mustApply(postgresAt("stable"))
	r.expect("instances.0.version", "17.5")
	r.mustBeSettled(postgresAt("stable"))
	says(t, r.plan(postgresAt("latest")).diagnostics, "Change refused", "contains version 18.1", "runs 17.5", "major upgrade")
	says(t, r.plan(postgresAt("17-wrong")).diagnostics, "Change refused", "contains version 18.0", "major upgrade")
	says(t, r.plan(postgresAt("old")).diagnostics, "Change refused", "PostgreSQL 16 can't use the data of PostgreSQL 17")
	r.mustApply(postgresAt("patched"))
	r.mustBeSettled(postgresAt("patched"))
}

func TestTagThatMovesToAnotherMajorVersionAfterThePlanIsRefused(t *testing.T) {
	t.Parallel()
	for _, reachable := range []bool{true, false} {
		w := newWorldWithVersions(t, map[string]string{"17.5": "17.5", "latest": "17.6"})
		if !reachable {
			w.incus.Registry().Fail(http.StatusInternalServerError)
		}
		r := w.app()
		r.mustApply(postgresAt("17.5"))
		planned := r.plan(postgresAt("latest"))
		w.mustNot("plan", planned.diagnostics)
		w.pushPostgres("latest", "18.1")
		w.restartWithWork()
		before, err := w.incus.Client(t).GetImages(t.Context())
		w.must(err)
		w.incus.ResetRequests()
		says(t, r.carryOut(planned), "Change refused", "contains version 18.1", "Nothing was changed")
		w.keepsRunning()
		if images, err := w.incus.Client(t).GetImages(t.Context()); err != nil || len(images) != len(before) {
			t.Errorf("the server has the images %v, %v", images, err)
		}
	}
}

func TestVersionThatContradictsTheImage(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"custom": "17.5", "v0.3.0": "17.5"})
	says(t, w.app().plan(with(postgresAt("custom"), "version", "16.4")).diagnostics, "Change refused", "contains version 17.5", `is "16.4"`)
	for _, version := range []string{"17", "17.2", "pg17"} {
		if said := texts(w.app().plan(with(postgresAt("custom"), "version", version)).diagnostics); said != "" {
			t.Errorf("version %s: %s", version, said)
		}
	}

	// This tag is the version of something else. Such an App works, so it isn't refused.
	r := w.app()
	warns(t, r.plan(postgresAt("v0.3.0")).diagnostics, "Version found in the image", "contains version 17.5")
	r.mustApply(postgresAt("v0.3.0"))
}

func TestAppWithAWrongVersionCanStillBeUpdated(t *testing.T) {
	t.Parallel()
	w := newWorldWithVersions(t, map[string]string{"17.5": "17.5", "patched": "17.6"})
	r := w.app()
	r.mustApply(postgresAt("17.5"))
	w.edit("db", func(i *incus.Instance) { i.Config[app.KeyVersion] = "16.4" }) // earlier releases accepted any version
	w.nextCommand()
	w.mustNot("refresh", r.refresh())
	wrong := with(postgresAt("patched"), "version", "16.4")
	warns(t, r.plan(wrong).diagnostics, "Version found in the image", "contains version 17.6")
	r.mustApply(wrong)
}

func TestVersionLabelIsOnlyAHint(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	const label = "org.opencontainers.image.version"
	w.incus.AddContainerImage(workRegistry, "web:stable", app.ImageConfig{Labels: map[string]string{label: "2.4.1"}})
	inherited := map[string]string{label: "24.04", "org.opencontainers.image.ref.name": "ubuntu"}
	w.incus.AddContainerImage(workRegistry, "web:ubuntu", app.ImageConfig{Labels: inherited})
	warns(t, w.app().plan(containerApp(values{"image": "work:web:stable", "version": "3.0"})).diagnostics, "Version found in the image", "2.4.1")
	r := w.app()
	for image, version := range map[string]string{"work:web:stable": "2.4.1", "work:web:ubuntu": ""} {
		r.mustApply(containerApp(values{"image": image}))
		r.mustBeSettled(containerApp(values{"image": image}))
		if i, _ := w.incus.Instance(w.incus.Names()[0]); i.Config[app.KeyVersion] != version {
			t.Errorf("%s has the version %q, want %q", image, i.Config[app.KeyVersion], version)
		}
	}
}
