package provider_test

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const followedServer = "https://registry.example.net"

// tracker is a workload that follows the tag of registry.example.net/web:latest.
type tracker struct {
	*testResource
	config values
}

var withData = values{"volumes": values{"data": values{"path": "/data"}}, "rollout": values{"allow_downtime": true}}

// newTracker creates a workload from the build 1.0.0. Builds with "bad" in their version never become healthy.
func newTracker(t *testing.T, kind string, changes ...values) *tracker {
	t.Helper()
	w := newWorld(t, incustest.WithExtensions("instance_oci"))
	changes = append([]values{{"image": "registry.example.net/web:latest", "follow_tag": true}}, changes...)
	f := &tracker{w.app(), counted(1, changes...)}
	if kind == machineType {
		f = &tracker{w.machine(), nas(append(changes, probed)...)}
	}
	f.push("1.0.0")
	f.mustApply(f.config)
	return f
}

// push moves the tag to a build with a version label, and returns its digest.
func (f *tracker) push(version string) string {
	labels := map[string]string{"org.opencontainers.image.version": version}
	_, digest := f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Labels: labels})
	return digest
}

// nightly refreshes and plans with a new provider process. The result has the warnings of both.
func (f *tracker) nightly() change {
	f.t.Helper()
	f.configure(values{})
	refreshed := f.refresh()
	c := f.plan(f.config)
	c.diagnostics = append(refreshed, c.diagnostics...)
	f.mustNot("refresh and plan", c.diagnostics)
	return c
}

func (f *tracker) update() {
	f.t.Helper()
	f.mustNot("apply", f.carryOut(f.nightly()))
}

// stays fails unless the next plan is empty. It returns the warnings.
func (f *tracker) stays() []*tfprotov6.Diagnostic {
	f.t.Helper()
	c := f.nightly()
	if differences, _ := f.state.Diff(c.planned); len(differences) > 0 {
		f.t.Errorf("the plan is not empty: %v", differences)
	}
	return c.diagnostics
}

// runs fails unless the server's instances have these digests, in the order of their names.
func (f *tracker) runs(digests ...string) {
	f.t.Helper()
	var got []string
	for _, name := range f.incus.Names() {
		i, _ := f.incus.Instance(name)
		got = append(got, i.Config[app.KeyDigest])
	}
	if !slices.Equal(got, digests) {
		f.t.Errorf("%q run %q, want %q", f.incus.Names(), got, digests)
	}
}

func TestFollowedTagUpdatesToThePlannedDigest(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{appType, machineType} {
		f := newTracker(t, kind, withData)
		f.expect("image_digest", f.push("1.0.0"))
		f.expect("image_version", "1.0.0")
		if said := f.stays(); len(said) > 0 {
			t.Errorf("%s: %s", kind, texts(said))
		}
		planned := f.push("1.1.0")
		c := f.nightly()
		for path, want := range map[string]string{
			"image_digest": planned, "image_version": "1.1.0", "rollout_plan.from": "1.0.0", "rollout_plan.to": "1.1.0", "rollout_plan.change": "minor",
		} {
			c.expect(t, path, want)
		}
		newer := f.push("1.2.0")
		f.configure(values{})
		f.mustNot("apply", f.carryOut(c))
		f.runs(planned)
		if f.incus.Count(incustest.To(http.MethodDelete, "/1.0/storage-pools/*/volumes/custom/*/snapshots/*")) > 0 {
			t.Errorf("%s: the update has not kept its snapshot", kind)
		}
		f.update()
		f.runs(newer)
		f.stays()
	}
}

func TestFollowedTagThatStaysCostsNoPull(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	before := len(f.incus.Registry().Requests())
	f.stays()
	want := []string{"GET registry.example.net/v2/", "HEAD registry.example.net/v2/web/manifests/latest"}
	if got := f.incus.Registry().Requests()[before:]; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRolledBackBuildIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	for _, changes := range []values{{}, withData} {
		f := newTracker(t, appType, changes)
		good, bad := f.push("1.0.0"), f.push("1.1.0-bad")
		says(t, f.carryOut(f.nightly()), "Rolled back", badVersion, "not tried again until the tag moves", "follow_tag_retry")
		f.expect("image_digest", good)
		warns(t, f.stays(), "Update held back", "1.1.0-bad", "was rolled back")

		f.config["environment"] = values{"LOG": "debug"}
		f.update()
		f.runs(good)

		f.config["follow_tag_retry"] = "monday"
		c := f.nightly()
		c.expect(t, "image_digest", bad)
		says(t, f.carryOut(c), "Rolled back", badVersion)
		f.update() // it only records follow_tag_retry
		f.stays()

		fixed := f.push("1.1.1")
		f.update()
		f.runs(fixed)
	}
}

func TestRefusedBuildIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	good := f.push("1.0.0")
	f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Entrypoint: []string{"start"}})
	f.config["user"] = "missing"
	says(t, f.carryOut(f.nightly()), "Change refused", "not tried again until the tag moves")
	delete(f.config, "user")
	warns(t, f.stays(), "Update held back", "refused")
	f.runs(good)
}

func TestRetryWithoutAFollowedTagIsAWarning(t *testing.T) {
	t.Parallel()
	warns(t, newWorld(t).app().validate(counted(1, values{"follow_tag_retry": "monday"})), "Argument has no effect", "follow_tag = true")
}

func TestReplicaWithDataKeepsABuildThatFailedOnAnother(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType, withData, values{"replicas": 2})
	old, next := f.push("1.0.0"), f.push("1.1.0")
	f.incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := f.incus.Instance(c.Instance); c.Command[0] == "healthy" && i.Config[app.KeyReplica] == "1" && i.Config[app.KeyDigest] == next {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	says(t, f.carryOut(f.nightly()), "Health check timed out", "not tried again")
	warns(t, f.stays(), "was rolled back")
	f.config["description"] = "changed"
	f.update()
	f.runs(next, old)
	fixed := f.push("1.1.1")
	f.update()
	f.runs(fixed, fixed)
}

func TestCancelledUpdateOfAFollowedTagIsTriedAgain(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	next, healthy := f.push("1.1.0"), f.incus.OnExec
	c := f.nightly()
	ctx, cancel := context.WithCancel(t.Context())
	f.incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
		cancel()
		return incus.ExecResult{ExitCode: 1}, nil
	}
	says(t, f.carryOutIn(ctx, c), "Rolled back", "cancel")
	f.incus.OnExec = healthy
	f.update()
	f.runs(next)
}

// A killed apply saves no state. Returning to the digest in the state would give converted data to the old build.
func TestFollowedTagNeverGoesBackAfterALostState(t *testing.T) {
	t.Parallel()
	for _, more := range []values{{}, {"environment": values{"LOG": "debug"}}} {
		f := newTracker(t, appType, withData)
		next, saved := f.push("1.1.0"), *f.testResource
		maps.Copy(f.config, more)
		f.update()
		*f.testResource = saved
		f.incus.Registry().Fail(http.StatusInternalServerError)
		f.update()
		f.runs(next)
		f.expect("image_digest", next)
		f.expect("instances.0.generation", "1")
		f.stays()
	}
}

func TestTroubleWithAFollowedRegistryIsAWarning(t *testing.T) {
	t.Parallel()
	for status, words := range map[int]string{500: "not reachable", 429: "rate limit", 401: "denies access", 404: ""} {
		f := newTracker(t, appType)
		present := f.push("1.0.0")
		f.push("1.1.0")
		f.nightly()
		f.incus.Registry().Fail(status)
		warns(t, f.stays(), "Tag not checked", words, "keeps its image")
		f.config["replicas"] = 2
		f.update()
		f.runs(present, present)
		f.mustNot("destroy", f.destroy())
	}
}

func TestFollowedTagWithoutTheArchitectureStays(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	f.incus.Registry().AddFile(followedServer, "web:latest", values{"os": "linux", "architecture": "s390x"})
	warns(t, f.stays(), "Tag not checked", "architecture")
}

func TestNewDigestOfTheSameImageIsNoUpdate(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	entry := values{"digest": f.push("1.0.0"), "platform": values{"os": "linux", "architecture": "amd64"}}
	f.incus.Registry().AddManifest(followedServer, "web:latest", values{"manifests": []any{entry}})
	if said := f.stays(); len(said) > 0 {
		t.Error(texts(said))
	}
}

func TestPlannedDigestThatIsGoneFailsWithoutAChange(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	present, planned := f.push("1.0.0"), f.push("1.1.0")
	c := f.nightly()
	f.push("1.2.0")
	f.incus.RefuseRemote(followedServer, "oci", "web@"+planned, "manifest unknown")
	says(t, f.carryOut(c), "Image not available", "Nothing was changed")
	f.runs(present)
}

func TestFollowedTagWaitsForAMajorVersionOnlyWithData(t *testing.T) {
	t.Parallel()
	for _, changes := range []values{{}, stableName} {
		stateless := newTracker(t, appType, changes)
		next := stateless.push("2.0.0")
		stateless.update()
		stateless.runs(next)
	}

	client := newTracker(t, appType)
	client.app().mustApply(counted(1, withData, values{"name": "db"}))
	client.config["upstreams"] = values{"db": values{"app": "db"}}
	client.update()
	client.push("2.0.0")
	warns(t, client.stays(), "Update held back", "may convert the data")

	f := newTracker(t, appType, withData)
	next := f.push("2.0.0")
	warns(t, f.stays(), "Update held back", "another major version than 1.0.0", "`version`")
	f.config["version"] = "2"
	f.update()
	f.runs(next)
	f.stays()
}

func TestFollowedPostgresStaysAtItsMajorVersion(t *testing.T) {
	t.Parallel()
	for advice, kind := range map[string]values{
		"the data is from 17. Dump":       {"type": "generic-stateful"},
		"another major version than 17.6": {"type": "postgres", "health": nil, "secrets_wo": values{"superuser": "x"}, "secrets_wo_version": 1},
	} {
		w := newWorld(t, incustest.WithExtensions("instance_oci"))
		push := func(version string) string {
			env := map[string]string{"PG_VERSION": version + "-1.pgdg13+1", "PG_MAJOR": version[:2], "PGDATA": "/var/lib/postgresql/data"}
			_, digest := w.incus.AddContainerImage("https://docker.io", "library/postgres:latest", app.ImageConfig{Env: env})
			return digest
		}
		volumes := values{"data": values{"path": "/var/lib/postgresql/data"}}
		f := &tracker{w.app(), counted(1, withData, kind, values{"image": "postgres:latest", "follow_tag": true, "volumes": volumes})}
		push("17.5")
		f.mustApply(f.config)
		minor := push("17.6")
		f.update()
		f.expect("image_version", "17.6")
		push("18.0")
		warns(t, f.stays(), "Update held back", "18.0", advice)
		f.runs(minor)
	}
}

func TestFollowedTagThatNeedsDowntimeOnlyWarns(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType, values{"volumes": withData["volumes"]})
	f.push("1.1.0")
	warns(t, f.stays(), "Update held back", "allow_downtime")
}

func TestTurningFollowTagOnOrOffReplacesNothing(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType, values{"follow_tag": nil})
	present := f.push("1.0.0")
	f.push("1.1.0")
	f.config["follow_tag"] = true
	f.update()
	f.expect("image_digest", present)
	f.expect("image_version", "1.0.0")
	f.config["follow_tag"] = false
	f.update()
	f.stays()
	f.expect("image_digest", "-")
	f.has("web-g0")
}

func TestFollowedTagKnowsInstancesWithoutADigestByTheirFingerprint(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.0.0", "1.1.0"} {
		f := newTracker(t, appType, values{"follow_tag": nil})
		f.must(f.incus.Edit("web-g0", func(i *incus.Instance) { delete(i.Config, app.KeyDigest) }))
		latest := f.push(version)
		f.config["follow_tag"] = true
		f.update()
		f.has("web-g0")
		f.update()
		f.expect("image_digest", latest)
		f.has(map[string]string{"1.0.0": "web-g0", "1.1.0": "web-g1"}[version])
		f.stays()
	}
}

func TestDigestOfANewNameIsUnknownUntilTheApply(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	f.app().plan(counted(1, f.config, values{"name": "other"})).expect(t, "image_digest", "?")
	f.push("1.1.0")
	_, digest := f.incus.AddContainerImage(followedServer, "web:2", app.ImageConfig{})
	f.config["image"] = "registry.example.net/web:2"
	f.nightly().expect(t, "image_digest", "?")
	f.update()
	f.expect("image_digest", digest)
	f.stays()
}

func TestFollowedTagIsImported(t *testing.T) {
	t.Parallel()
	f := newTracker(t, appType)
	f.testResource = f.app()
	f.mustNot("import", f.importBy("web", nil))
	f.stays()
	f.expect("image_version", "1.0.0")
}

func TestFollowTagRequiresATagInARegistry(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, image := range []string{"web/1.0.0", "0123456789abcdef", "nginx@sha256:" + strings.Repeat("a", 64), "images:debian/13"} {
		says(t, w.app().plan(counted(1, values{"image": image, "follow_tag": true})).diagnostics, "Invalid follow_tag", image)
	}
	c := w.app().plan(counted(1, values{"follow_tag": later{}}))
	w.mustNot("plan", c.diagnostics)
	c.expect(t, "image_digest", "?")
}

func TestFollowedTagConvergesAfterAKilledUpdate(t *testing.T) {
	t.Parallel()
	for _, changes := range []values{{}, withData} {
		following := func(t *testing.T) *tracker { return newTracker(t, appType, changes) }
		afterEachWrite(t, 7, following, func(f *tracker, write int) (over bool) {
			f.push("1.1.0")
			c, saved := f.nightly(), *f.testResource
			f.incus.Kill(write, incustest.Mutating, true)
			if !hasError(f.carryOut(c)) {
				return true
			}

			*f.testResource = saved
			f.incus.Revive()
			newer := f.push("1.2.0")
			c = f.nightly()
			f.configure(values{"lock_timeout": "2m"}) // the lock of the killed process has to expire
			f.mustNot("the next apply", f.carryOut(c))
			f.runs(newer)
			f.stays()
			return false
		})
	}
}
