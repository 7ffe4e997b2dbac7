package updates_test

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

func TestFollowedTagUpdatesToThePlannedDigest(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{AppType, MachineType} {
		f := NewTracker(t, kind, WithData)
		f.Expect("image_digest", f.Push("1.0.0"))
		f.Expect("image_version", "1.0.0")
		if said := f.Stays(); len(said) > 0 {
			t.Errorf("%s: %s", kind, Texts(said))
		}
		planned := f.Push("1.1.0")
		c := f.Nightly()
		for path, want := range map[string]string{
			"image_digest": planned, "image_version": "1.1.0", "rollout_plan.from": "1.0.0", "rollout_plan.to": "1.1.0", "rollout_plan.change": "minor",
		} {
			c.Expect(t, path, want)
		}
		if kind == AppType {
			c.Expect(t, "instances.0.version", "1.1.0")
		}
		newer := f.Push("1.2.0")
		f.Configure(Values{})
		f.MustNot("apply", f.CarryOut(c))
		f.Runs(planned)
		if f.Incus.Count(incustest.To(http.MethodDelete, "/1.0/storage-pools/*/volumes/custom/*/snapshots/*")) > 0 {
			t.Errorf("%s: the update has not kept its snapshot", kind)
		}
		f.Update()
		f.Runs(newer)
		f.Stays()
	}
}

func TestFollowedTagThatStaysCostsNoPull(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	before := len(f.Incus.Registry().Requests())
	f.Stays()
	want := []string{"GET registry.example.net/v2/", "HEAD registry.example.net/v2/web/manifests/latest"}
	if got := f.Incus.Registry().Requests()[before:]; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRolledBackBuildIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	for _, changes := range []Values{{}, WithData} {
		f := NewTracker(t, AppType, changes)
		good, bad := f.Push("1.0.0"), f.Push("1.1.0-bad")
		Says(t, f.CarryOut(f.Nightly()), "Rolled back", BadVersion, "not tried again until the tag moves", "follow_tag_retry")
		f.Expect("image_digest", good)
		Warns(t, f.Stays(), "Update held back", "1.1.0-bad", "was rolled back")
		if last := app.LastUpdateOf(f.Incus.Instances()[0].Config); last.Digest != bad {
			t.Errorf("`status` would know of %+v, want the build %s", last, bad)
		}

		f.Config["environment"] = Values{"LOG": "debug"}
		f.Update()
		f.Runs(good)

		f.Config["follow_tag_retry"] = "monday"
		c := f.Nightly()
		c.Expect(t, "image_digest", bad)
		Says(t, f.CarryOut(c), "Rolled back", BadVersion)
		f.Update() // it only records follow_tag_retry
		f.Stays()

		fixed := f.Push("1.1.1")
		f.Update()
		f.Runs(fixed)
	}
}

func TestRefusedBuildIsNotTriedAgain(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	good := f.Push("1.0.0")
	f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Entrypoint: []string{"start"}})
	f.Config["user"] = "missing"
	Says(t, f.CarryOut(f.Nightly()), "Change refused", "not tried again until the tag moves")
	delete(f.Config, "user")
	Warns(t, f.Stays(), "Update held back", "refused")
	f.Runs(good)
}

func TestRetryWithoutAFollowedTagIsAWarning(t *testing.T) {
	t.Parallel()
	Warns(t, NewWorld(t).App().Validate(Counted(1, Values{"follow_tag_retry": "monday"})), "Argument has no effect", "follow_tag = true")
}

func TestReplicaWithDataKeepsABuildThatFailedOnAnother(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType, WithData, Values{"replicas": 2})
	old, next := f.Push("1.0.0"), f.Push("1.1.0")
	f.Incus.OnExec = func(_ context.Context, c incustest.Command) (incus.ExecResult, error) {
		if i, _ := f.Incus.Instance(c.Instance); c.Command[0] == "healthy" && i.Config[app.KeyReplica] == "1" && i.Config[app.KeyDigest] == next {
			return incus.ExecResult{ExitCode: 1}, nil
		}
		return incus.ExecResult{}, nil
	}
	Says(t, f.CarryOut(f.Nightly()), "Health check timed out", "not tried again")
	Warns(t, f.Stays(), "was rolled back")
	f.Config["description"] = "changed"
	f.Update()
	f.Runs(next, old)
	fixed := f.Push("1.1.1")
	f.Update()
	f.Runs(fixed, fixed)
}

func TestCancelledUpdateOfAFollowedTagIsTriedAgain(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	next, healthy := f.Push("1.1.0"), f.Incus.OnExec
	c := f.Nightly()
	ctx, cancel := context.WithCancel(t.Context())
	f.Incus.OnExec = func(context.Context, incustest.Command) (incus.ExecResult, error) {
		cancel()
		return incus.ExecResult{ExitCode: 1}, nil
	}
	Says(t, f.CarryOutIn(ctx, c), "Rolled back", "cancel")
	f.Incus.OnExec = healthy
	f.Update()
	f.Runs(next)
}

// A killed apply saves no state. Returning to the digest in the state would give converted data to the old build.
func TestFollowedTagNeverGoesBackAfterALostState(t *testing.T) {
	t.Parallel()
	for _, more := range []Values{{}, {"environment": Values{"LOG": "debug"}}} {
		f := NewTracker(t, AppType, WithData)
		next, saved := f.Push("1.1.0"), *f.TestResource
		maps.Copy(f.Config, more)
		f.Update()
		*f.TestResource = saved
		f.Incus.Registry().Fail(http.StatusInternalServerError)
		f.Update()
		f.Runs(next)
		f.Expect("image_digest", next)
		f.Expect("instances.0.generation", "1")
		f.Stays()
	}
}

func TestTroubleWithAFollowedRegistryIsAWarning(t *testing.T) {
	t.Parallel()
	for status, words := range map[int]string{500: "not reachable", 429: "rate limit", 401: "denies access", 404: ""} {
		f := NewTracker(t, AppType)
		present := f.Push("1.0.0")
		f.Push("1.1.0")
		f.Nightly()
		f.Incus.Registry().Fail(status)
		Warns(t, f.Stays(), "Tag not checked", words, "keeps its image")
		f.Config["replicas"] = 2
		f.Update()
		f.Runs(present, present)
		f.MustNot("destroy", f.Destroy())
	}
}

func TestFollowedTagWithoutTheArchitectureStays(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	f.Incus.Registry().AddFile(FollowedServer, "web:latest", Values{"os": "linux", "architecture": "s390x"})
	Warns(t, f.Stays(), "Tag not checked", "architecture")
}

func TestNewDigestOfTheSameImageIsNoUpdate(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	entry := Values{"digest": f.Push("1.0.0"), "platform": Values{"os": "linux", "architecture": "amd64"}}
	f.Incus.Registry().AddManifest(FollowedServer, "web:latest", Values{"manifests": []any{entry}})
	if said := f.Stays(); len(said) > 0 {
		t.Error(Texts(said))
	}
}

func TestPlannedDigestThatIsGoneFailsWithoutAChange(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	present, planned := f.Push("1.0.0"), f.Push("1.1.0")
	c := f.Nightly()
	f.Push("1.2.0")
	f.Incus.RefuseRemote(FollowedServer, "oci", "web@"+planned, "manifest unknown")
	Says(t, f.CarryOut(c), "Image not available", "Nothing was changed")
	f.Runs(present)
}

func TestFollowedTagWaitsForAMajorVersionOnlyWithData(t *testing.T) {
	t.Parallel()
	for _, changes := range []Values{{}, StableName} {
		stateless := NewTracker(t, AppType, changes)
		next := stateless.Push("2.0.0")
		stateless.Update()
		stateless.Runs(next)
	}

	client := NewTracker(t, AppType)
	client.App().MustApply(Counted(1, WithData, Values{"name": "db"}))
	client.Config["upstreams"] = Values{"db": Values{"app": "db"}}
	client.Update()
	client.Push("2.0.0")
	Warns(t, client.Stays(), "Update held back", "may convert the data")

	f := NewTracker(t, AppType, WithData)
	next := f.Push("2.0.0")
	Warns(t, f.Stays(), "Update held back", "another major version than 1.0.0", "`version`")
	f.Config["version"] = "2"
	f.Update()
	f.Runs(next)
	f.Stays()
}

func TestFollowedPostgresStaysAtItsMajorVersion(t *testing.T) {
	t.Parallel()
	for advice, kind := range map[string]Values{
		"the data is from 17. Dump":       {"type": "generic-stateful"},
		"another major version than 17.6": {"type": "postgres", "health": nil, "secrets_wo": Values{"superuser": "x"}, "secrets_wo_version": 1},
	} {
		w := NewWorld(t, incustest.WithExtensions("instance_oci"))
		push := func(version string) string {
			env := map[string]string{"PG_VERSION": version + "-1.pgdg13+1", "PG_MAJOR": version[:2], "PGDATA": "/var/lib/postgresql/data"}
			_, digest := w.Incus.AddContainerImage("https://docker.io", "library/postgres:latest", app.ImageConfig{Env: env})
			return digest
		}
		volumes := Values{"data": Values{"path": "/var/lib/postgresql/data"}}
		config := Counted(1, WithData, kind, Values{"image": "postgres:latest", "follow_tag": true, "volumes": volumes})
		f := &Tracker{TestResource: w.App(), Config: config}
		push("17.5")
		f.MustApply(f.Config)
		minor := push("17.6")
		f.Update()
		f.Expect("image_version", "17.6")
		push("18.0")
		Warns(t, f.Stays(), "Update held back", "18.0", advice)
		f.Runs(minor)
	}
}

func TestFollowedTagThatNeedsDowntimeOnlyWarns(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType, Values{"volumes": WithData["volumes"]})
	f.Push("1.1.0")
	Warns(t, f.Stays(), "Update held back", "allow_downtime")
}

func TestTurningFollowTagOnOrOffReplacesNothing(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType, Values{"follow_tag": nil})
	present := f.Push("1.0.0")
	f.Push("1.1.0")
	f.Config["follow_tag"] = true
	f.Update()
	f.Expect("image_digest", present)
	f.Expect("image_version", "1.0.0")
	f.Config["follow_tag"] = false
	f.Update()
	f.Stays()
	f.Expect("image_digest", "-")
	f.Has("web-g0")
}

func TestFollowedTagKnowsInstancesWithoutADigestByTheirFingerprint(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"1.0.0", "1.1.0"} {
		f := NewTracker(t, AppType, Values{"follow_tag": nil})
		f.Must(f.Incus.Edit("web-g0", func(i *incus.Instance) { delete(i.Config, app.KeyDigest) }))
		latest := f.Push(version)
		f.Config["follow_tag"] = true
		f.Update()
		f.Has("web-g0")
		f.Update()
		f.Expect("image_digest", latest)
		f.Has(map[string]string{"1.0.0": "web-g0", "1.1.0": "web-g1"}[version])
		f.Stays()
	}
}

func TestDigestOfANewNameIsUnknownUntilTheApply(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	f.App().Plan(Counted(1, f.Config, Values{"name": "other"})).Expect(t, "image_digest", "?")
	f.Push("1.1.0")
	_, digest := f.Incus.AddContainerImage(FollowedServer, "web:2", app.ImageConfig{})
	f.Config["image"] = "registry.example.net/web:2"
	f.Nightly().Expect(t, "image_digest", "?")
	f.Update()
	f.Expect("image_digest", digest)
	f.Stays()
}

func TestFollowedTagIsImported(t *testing.T) {
	t.Parallel()
	f := NewTracker(t, AppType)
	f.TestResource = f.App()
	f.MustNot("import", f.ImportBy("web", nil))
	f.Stays()
	f.Expect("image_version", "1.0.0")
}

func TestFollowTagRequiresATagInARegistry(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	for _, image := range []string{"web/1.0.0", "0123456789abcdef", "nginx@sha256:" + strings.Repeat("a", 64), "images:debian/13"} {
		Says(t, w.App().Plan(Counted(1, Values{"image": image, "follow_tag": true})).Diagnostics, "Invalid follow_tag", image)
	}
	c := w.App().Plan(Counted(1, Values{"follow_tag": Later{}}))
	w.MustNot("plan", c.Diagnostics)
	c.Expect(t, "image_digest", "?")
}

func TestFollowedTagConvergesAfterAKilledUpdate(t *testing.T) {
	t.Parallel()
	for _, changes := range []Values{{}, WithData} {
		following := func(t *testing.T) *Tracker { return NewTracker(t, AppType, changes) }
		AfterEachWrite(t, 7, following, func(f *Tracker, write int) (over bool) {
			f.Push("1.1.0")
			c, saved := f.Nightly(), *f.TestResource
			f.Incus.Kill(write, incustest.Mutating, true)
			if !HasError(f.CarryOut(c)) {
				return true
			}

			*f.TestResource = saved
			f.Incus.Revive()
			newer := f.Push("1.2.0")
			c = f.Nightly()
			f.Configure(Values{"lock_timeout": "2m"}) // the lock of the killed process has to expire
			f.MustNot("the next apply", f.CarryOut(c))
			f.Runs(newer)
			f.Stays()
			return false
		})
	}
}
