package updates_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const followingFile = `services:
  web: {image: "registry.example.net/web:latest", restart: always, %s}
  other: {image: "registry.example.net/web:1.0.0", restart: always, %s}
volumes: {outside: {external: true}, bound: {driver_opts: {o: bind, type: none, device: /srv/bound}}}
networks: {db: {external: true}}
`

// followingStack returns a stack that follows its tags, and doesn't exist yet. web and other are further keys of its services.
func followingStack(t *testing.T, web, other string) *Tracker {
	t.Helper()
	s := NewShop(t)
	s.Must(s.Incus.Client(t).CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "outside"}))
	s.Write("compose.yaml", fmt.Sprintf(followingFile, web, other))
	return &Tracker{TestResource: s.TestResource, Config: With(s.Config, "follow_tags", true)}
}

func TestFollowingStackWaitsForAMajorVersionWithAnyKindOfData(t *testing.T) {
	t.Parallel()
	for name, one := range map[string]struct {
		web, other string
		held       bool
	}{
		"nothing":                     {},
		"a read-only folder":          {web: `volumes: ["/srv/media:/media:ro"]`},
		"a folder":                    {web: `volumes: ["/srv/appdata:/config"]`, held: true},
		"a folder of another service": {other: `volumes: ["/srv/db:/db"]`, held: true},
		"a volume that is a folder":   {web: `volumes: ["bound:/config"]`, held: true},
		"an external volume":          {other: `volumes: ["outside:/db"]`, held: true},
		"a shared network":            {web: `networks: [default, db]`, held: true},
		"a block device":              {other: `devices: ["/dev/sdb:/dev/sdb"]`, held: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := followingStack(t, one.web, one.other)
			f.Push("5.1.0")
			f.MustApply(f.Config)
			next := f.Push("6.0.0")
			if one.held {
				Warns(t, f.Stays(), "Update held back", "another major version than 5.1.0")
				f.Config["overrides"] = Values{"web": Values{"version": "6"}}
			}
			f.Update()
			f.Expect("services.web.digest", next)
		})
	}
}

func TestFollowedTagWaitsForAMajorVersionWithDataInAProfile(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "", "")
	stack.Push("1.0.0")
	stack.MustApply(stack.Config)
	for _, f := range []*Tracker{stack, NewTracker(t, AppType)} {
		client := f.Incus.Client(t)
		profile, _, err := client.GetProfile(t.Context(), "default")
		f.Must(err)
		profile.Devices["data"] = map[string]string{"type": "disk", "source": "/srv/data", "path": "/data"}
		f.Must(client.UpdateProfile(t.Context(), "default", *profile, ""))
		f.Push("2.0.0")
		Warns(t, f.Stays(), "Update held back", "another major version than 1.0.0")
	}
}

func TestFollowedDatabaseKeepsItsMajorVersion(t *testing.T) {
	t.Parallel()
	mariadb := func(version string) map[string]string {
		return map[string]string{"MARIADB_VERSION": "1:" + version + "+maria~ubu2404"}
	}
	postgres := func(major string) map[string]string { return map[string]string{"PGDATA": "/data", "PG_MAJOR": major} }
	for _, one := range []struct {
		from, to      map[string]string
		version, text string
	}{
		{mariadb("11.4.5"), mariadb("11.8.2"), "11.8", "MariaDB 11.8.2, but the data is from 11.4.5"},
		{postgres("17"), postgres("18"), "18", "PostgreSQL 18, but the data is from 17"},
	} {
		push := func(f *Tracker, env map[string]string) string {
			_, digest := f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Env: env})
			return digest
		}
		for _, keys := range []string{`volumes: ["/srv/db:/data"]`, `volumes: ["/data"]`, `tmpfs: ["/data"]`} {
			f := followingStack(t, keys, "")
			push(f, one.from)
			f.MustApply(f.Config)
			next := push(f, one.to)
			Warns(t, f.Stays(), "Update held back", one.text, `overrides = { "web" = {`)
			f.Config["overrides"] = Values{"web": Values{"version": one.version, "start_empty": []any{"/data"}}}
			f.Update()
			f.Expect("services.web.digest", next)
		}
		f := NewTracker(t, AppType, WithData)
		push(f, one.from)
		f.Update()
		push(f, one.to)
		Warns(t, f.Stays(), "Update held back", one.text)
	}
}

func TestMovedTagFailsNoPlanOfAStack(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Volumes: []string{"/data"}})
	f.MustApply(f.Config)
	f.Appends("shop-web", "/data/sub/rows", "row")
	f.Incus.AddContainerImage(FollowedServer, "web:latest", app.ImageConfig{Volumes: []string{"/data/sub"}})
	c := f.Nightly()
	Warns(t, c.Diagnostics, "Update will fail", "/data/sub would be empty")
	Says(t, f.CarryOut(c), "Change refused", "/data/sub would be empty")
	f.Sees("shop-web", "/data/sub/rows", "row")
}

func TestAcceptedVersionIsShownOnlyWhenItsBuildRuns(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "volumes: [/data], healthcheck: {test: [CMD, healthy]}", "")
	stack.Push("1.0.0")
	stack.MustApply(stack.Config)
	for _, f := range []*Tracker{stack, NewTracker(t, AppType, WithData), NewTracker(t, MachineType, WithData)} {
		accept := func() {
			advice := regexp.MustCompile("set `version` to \"(.*?)\"").FindStringSubmatch(Texts(f.Stays()))
			switch {
			case advice == nil:
				t.Fatalf("%s holds no major version back", f.Kind)
			case f == stack:
				f.Config["overrides"] = Values{"web": Values{"version": advice[1]}}
			default:
				f.Config["version"] = advice[1]
			}
		}
		shows := func(want string) {
			for _, i := range f.Incus.Instances() {
				if got := i.Config[app.KeyVersion]; got != want && i.Name != "shop-other" {
					t.Errorf("%s shows the version %q, want %q", i.Name, got, want)
				}
			}
		}

		f.Push("4.9.2deb12-ls7")
		accept()
		f.Update()

		f.Push("5.0.0deb12-bad")
		accept()
		Says(t, f.CarryOut(f.Nightly()), "Rolled back", BadVersion)
		f.Update()
		f.Stays()
		shows("4.9.2deb12-ls7")

		f.Push("nightly")
		Warns(t, f.Nightly().Diagnostics, "Followed image has no version", "web:latest")
	}
}

func TestBuildHasOneVersionBehindAnyName(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "volumes: [/data]", "")
	stack.Push("1.0.0")
	stack.MustApply(stack.Config)
	for _, f := range []*Tracker{stack, NewTracker(t, AppType, WithData)} {
		useTag := func(tag string) {
			if f == stack {
				f.Config["files"] = nil
				f.Config["contents"] = []any{strings.Replace(fmt.Sprintf(followingFile, "volumes: [/data]", ""), "latest", tag, 1)}
			} else {
				f.Config["image"] = "registry.example.net/web:" + tag
			}
		}
		plans := func(want string) {
			if got := At(f.Nightly().Planned, "rollout_plan.summary"); !strings.Contains(got, want) {
				t.Errorf("%s plans %q, want %q", f.Kind, got, want)
			}
		}
		f.Incus.AddContainerImage(FollowedServer, "web:1.9.0", app.ImageConfig{})

		f.Push("2.3.4")
		f.Accept("2")
		f.Update()
		f.RunsVersion("2.3.4")
		f.Stays()

		delete(f.Config, "version")
		useTag("1.9.0")
		plans("2.3.4 → 1.9.0 (downgrade)")
		f.Update()

		f.Push("3.0.0")
		useTag("latest")
		Says(t, f.Plan(f.Config).Diagnostics, "Change refused", "another major version than 1.9.0", "`version` to \"3.0.0\"")
		f.Accept("3")
		Mentions(t, f.Nightly().Diagnostics, "1.9.0 → 3.0.0 (major)")
		f.Update()
		f.RunsVersion("3.0.0")
		f.Stays()
	}
}

func TestFollowedImagesWaitForOneThatIsRateLimited(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	f.Push("1.0.0")
	f.MustApply(f.Config)
	next := f.Push("1.1.0")
	f.Incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		isLimited := strings.HasSuffix(r.URL.Path, "/manifests/1.0.0")
		if isLimited {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		return isLimited
	})
	Warns(t, f.Stays(), "Update held back", `web:1.0.0" could not be checked`)

	f.Incus.Registry().Intercept(nil)
	f.Update()
	f.Expect("services.web.digest", next)
}

func TestFollowedBuildWaitsForMinAge(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "healthcheck: {test: [CMD, healthy]}", "")
	stack.Push("1.0.0")
	stack.MustApply(stack.Config)
	for _, f := range []*Tracker{stack, NewTracker(t, AppType), NewTracker(t, MachineType, WithData)} {
		digest, follows := "image_digest", "follow_tag"
		if f == stack {
			digest, follows = "services.web.digest", "follow_tags"
		}
		pass := func(days time.Duration) { f.Clock.Reach(f.Clock.Now().Add(days * 24 * time.Hour)) }
		first := f.Push("1.0.0")
		second := f.Push("1.1.0")
		f.Config["min_age"] = "3d"
		Says(t, f.Validate(With(f.Config, "min_age", "3 days")), "Invalid duration", `"3d"`)
		Says(t, f.Validate(With(f.Config, follows, nil)), "Argument has no effect", follows+" = true")
		Warns(t, f.Validate(With(f.Config, follows, false)), "Argument has no effect", "min_age")
		f.Update()
		f.Expect(digest, first)

		pass(2)
		f.Push("1.2.0-bad")
		Warns(t, f.Stays(), "Update waits", "the build 1.1.0", "until 2027-01-18", "moved on to 1.2.0-bad")
		pass(1)
		f.Update()
		f.Expect(digest, second)

		deleted := f.Push("1.3.0")
		f.Stays()
		pass(2)
		Says(t, f.CarryOut(f.Nightly()), "Rolled back", BadVersion, "The build 1.2.0-bad")
		Warns(t, f.Stays(), "Update held back", "1.2.0-bad", "was rolled back")

		f.Incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			isDeleted := strings.HasSuffix(r.URL.Path, deleted)
			if isDeleted {
				w.WriteHeader(http.StatusNotFound)
			}
			return isDeleted
		})
		pass(1)
		last := f.Push("1.4.0")
		Mentions(t, f.Stays(), "the registry has deleted", "Lower min_age")
		f.Config["min_age"] = "0s"
		f.Update()
		f.Expect(digest, last)
	}
}
