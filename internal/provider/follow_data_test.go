package provider_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

const followingFile = `services:
  web: {image: "registry.example.net/web:latest", restart: always, %s}
  other: {image: "registry.example.net/web:1.0.0", restart: always, %s}
volumes: {outside: {external: true}, bound: {driver_opts: {o: bind, type: none, device: /srv/bound}}}
networks: {db: {external: true}}
`

// followingStack returns a stack that follows its tags, and doesn't exist yet. web and other are further keys of its services.
func followingStack(t *testing.T, web, other string) *tracker {
	t.Helper()
	s := newShop(t)
	s.must(s.incus.Client(t).CreateStoragePoolVolume(t.Context(), "default", incus.StorageVolume{Name: "outside"}))
	s.write("compose.yaml", fmt.Sprintf(followingFile, web, other))
	return &tracker{s.testResource, with(s.config, "follow_tags", true)}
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
			f.push("5.1.0")
			f.mustApply(f.config)
			next := f.push("6.0.0")
			if one.held {
				warns(t, f.stays(), "Update held back", "another major version than 5.1.0")
				f.config["overrides"] = values{"web": values{"version": "6"}}
			}
			f.update()
			f.expect("services.web.digest", next)
		})
	}
}

func TestFollowedTagWaitsForAMajorVersionWithDataInAProfile(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "", "")
	stack.push("1.0.0")
	stack.mustApply(stack.config)
	for _, f := range []*tracker{stack, newTracker(t, appType)} {
		client := f.incus.Client(t)
		profile, _, err := client.GetProfile(t.Context(), "default")
		f.must(err)
		profile.Devices["data"] = map[string]string{"type": "disk", "source": "/srv/data", "path": "/data"}
		f.must(client.UpdateProfile(t.Context(), "default", *profile, ""))
		f.push("2.0.0")
		warns(t, f.stays(), "Update held back", "another major version than 1.0.0")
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
		push := func(f *tracker, env map[string]string) string {
			_, digest := f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Env: env})
			return digest
		}
		for _, keys := range []string{`volumes: ["/srv/db:/data"]`, `volumes: ["/data"]`, `tmpfs: ["/data"]`} {
			f := followingStack(t, keys, "")
			push(f, one.from)
			f.mustApply(f.config)
			next := push(f, one.to)
			warns(t, f.stays(), "Update held back", one.text, `overrides = { "web" = {`)
			f.config["overrides"] = values{"web": values{"version": one.version, "start_empty": []any{"/data"}}}
			f.update()
			f.expect("services.web.digest", next)
		}
		f := newTracker(t, appType, withData)
		push(f, one.from)
		f.update()
		push(f, one.to)
		warns(t, f.stays(), "Update held back", one.text)
	}
}

func TestMovedTagFailsNoPlanOfAStack(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Volumes: []string{"/data"}})
	f.mustApply(f.config)
	f.appends("shop-web", "/data/sub/rows", "row")
	f.incus.AddContainerImage(followedServer, "web:latest", app.ImageConfig{Volumes: []string{"/data/sub"}})
	c := f.nightly()
	warns(t, c.diagnostics, "Update will fail", "/data/sub would be empty")
	says(t, f.carryOut(c), "Change refused", "/data/sub would be empty")
	f.sees("shop-web", "/data/sub/rows", "row")
}

func TestAcceptedVersionIsShownOnlyWhenItsBuildRuns(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "volumes: [/data], healthcheck: {test: [CMD, healthy]}", "")
	stack.push("1.0.0")
	stack.mustApply(stack.config)
	for _, f := range []*tracker{stack, newTracker(t, appType, withData), newTracker(t, machineType, withData)} {
		accept := func() {
			advice := regexp.MustCompile("set `version` to \"(.*?)\"").FindStringSubmatch(texts(f.stays()))
			switch {
			case advice == nil:
				t.Fatalf("%s holds no major version back", f.kind)
			case f == stack:
				f.config["overrides"] = values{"web": values{"version": advice[1]}}
			default:
				f.config["version"] = advice[1]
			}
		}
		shows := func(want string) {
			for _, i := range f.incus.Instances() {
				if got := i.Config[app.KeyVersion]; got != want && i.Name != "shop-other" {
					t.Errorf("%s shows the version %q, want %q", i.Name, got, want)
				}
			}
		}

		f.push("4.9.2deb12-ls7")
		accept()
		f.update()

		f.push("5.0.0deb12-bad")
		accept()
		says(t, f.carryOut(f.nightly()), "Rolled back", badVersion)
		f.update()
		f.stays()
		shows("4.9.2deb12-ls7")

		f.push("nightly")
		warns(t, f.nightly().diagnostics, "Followed image has no version", "web:latest")
	}
}

func TestFollowedImagesWaitForOneThatIsRateLimited(t *testing.T) {
	t.Parallel()
	f := followingStack(t, "", "")
	f.push("1.0.0")
	f.mustApply(f.config)
	next := f.push("1.1.0")
	f.incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		isLimited := strings.HasSuffix(r.URL.Path, "/manifests/1.0.0")
		if isLimited {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		return isLimited
	})
	warns(t, f.stays(), "Update held back", `web:1.0.0" could not be checked`)

	f.incus.Registry().Intercept(nil)
	f.update()
	f.expect("services.web.digest", next)
}

func TestFollowedBuildWaitsForMinAge(t *testing.T) {
	t.Parallel()
	stack := followingStack(t, "healthcheck: {test: [CMD, healthy]}", "")
	stack.push("1.0.0")
	stack.mustApply(stack.config)
	for _, f := range []*tracker{stack, newTracker(t, appType), newTracker(t, machineType, withData)} {
		digest, follows := "image_digest", "follow_tag"
		if f == stack {
			digest, follows = "services.web.digest", "follow_tags"
		}
		pass := func(days time.Duration) { f.clock.reach(f.clock.Now().Add(days * 24 * time.Hour)) }
		first := f.push("1.0.0")
		second := f.push("1.1.0")
		f.config["min_age"] = "3d"
		says(t, f.validate(with(f.config, "min_age", "3 days")), "Invalid duration", `"3d"`)
		says(t, f.validate(with(f.config, follows, nil)), "Argument has no effect", follows+" = true")
		warns(t, f.validate(with(f.config, follows, false)), "Argument has no effect", "min_age")
		f.update()
		f.expect(digest, first)

		pass(2)
		f.push("1.2.0-bad")
		warns(t, f.stays(), "Update waits", "the build 1.1.0", "until 2027-01-18", "moved on to 1.2.0-bad")
		pass(1)
		f.update()
		f.expect(digest, second)

		deleted := f.push("1.3.0")
		f.stays()
		pass(2)
		says(t, f.carryOut(f.nightly()), "Rolled back", badVersion, "The build 1.2.0-bad")
		warns(t, f.stays(), "Update held back", "1.2.0-bad", "was rolled back")

		f.incus.Registry().Intercept(func(w http.ResponseWriter, r *http.Request) bool {
			isDeleted := strings.HasSuffix(r.URL.Path, deleted)
			if isDeleted {
				w.WriteHeader(http.StatusNotFound)
			}
			return isDeleted
		})
		pass(1)
		last := f.push("1.4.0")
		mentions(t, f.stays(), "the registry has deleted", "Lower min_age")
		f.config["min_age"] = "0s"
		f.update()
		f.expect(digest, last)
	}
}
