//go:build lab

package acceptance_test

import (
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/sample"
)

// selfHosted says how to test an example. internal/test/lab/image/selfhosted.go has the images.
type selfHosted struct {
	tag, next, broken string                    // the release in the example, a later one, and a release that fails
	brokenOutput      string                    // expected in the error after an update to the broken release
	keepsRunning      bool                      // the broken release doesn't exit, so its update ends at the deadline
	noDowntime        bool                      // no write may fail
	url               func(*home) string        // for writes; defaults to the example's output
	check             func(*home)               // runs after the creation and after the rollback
	watch             func(*home) (stop func()) // runs during the updates
	last              func(*home)               // runs before the destroy
}

var selfHostedExamples = map[string]selfHosted{
	"caddy": {
		tag: "2.10", next: "2.10.2", broken: "2.11", brokenOutput: "needs a newer kernel", noDowntime: true,
		url: func(*home) string { return "https://vault.localhost" },
		check: func(h *home) {
			if page := h.get("https://www.localhost"); !strings.Contains(page, "Hello") {
				h.t.Errorf("the website shows %q", page)
			}
		},
	},
	"forgejo": {
		tag: "15.0.10", next: "15.0.11", broken: "16.0.0", brokenOutput: failedMigration,
		check: func(h *home) {
			conn, err := net.DialTimeout("tcp", net.JoinHostPort(h.listen, "2222"), 30*time.Second)
			h.must(err)
			defer func() { _ = conn.Close() }()
			h.must(conn.SetDeadline(time.Now().Add(30 * time.Second)))
			if greeting, err := io.ReadAll(io.LimitReader(conn, 3)); string(greeting) != "SSH" {
				h.t.Errorf("the SSH port answers %q (%v)", greeting, err)
			}
		},
	},
	"home-assistant": {
		tag: "2026.10.4", next: "2026.11.0", broken: "2026.12.0", brokenOutput: failedMigration,
		check: func(h *home) { h.sh("home-assistant", "test -c /dev/ttyUSB0; echo >/dev/ttyUSB0") },
	},
	"immich": {
		tag: "v2.7.5", next: "v2.7.6", broken: "v2.8.0", brokenOutput: failedMigration, last: restoreDatabase,
		check: func(h *home) {
			h.checkLogin("immich")
			h.sh("immich", `test "$(wget -qO- http://immich-machine-learning:3003/release)" = "$(wget -qO- http://localhost:2283/release)"`)
		},
	},
	"jellyfin": {
		tag: "10.11.11", next: "10.11.12", broken: "10.12.0", brokenOutput: failedMigration, keepsRunning: true,
		check: func(h *home) {
			h.incus("exec", "jellyfin", "--user=1000", "--group=1000", "--", "sh", "-exc",
				"test -c /dev/dri/renderD128; echo >/dev/dri/renderD128; cat /media/main.tf; touch /media/new 2>&1 | grep Read-only")
		},
	},
	"monitoring": {
		tag: "12.4.15", next: "12.4.16", broken: "12.5.0", brokenOutput: failedMigration,
		check: func(h *home) {
			h.sh("grafana", `wget -qO- "$(grep -o 'http://[^"]*' /etc/grafana/provisioning/datasources/*)/api/v1/status/flags" | grep 'remote-write-receiver":"true'`)
			alloy := strings.TrimSpace(h.incus("list", "alloy", "--format", "csv", "--columns", "n"))
			h.sh(alloy, `test -n "$HOMELABOPS_NODE"; getent hosts prometheus; grep MemTotal /host/proc/meminfo`)
		},
	},
	"nextcloud": {
		tag: "33.0.5-apache", next: "33.0.6-apache", broken: "34.0.0-apache", brokenOutput: failedMigration, keepsRunning: true,
		check: func(h *home) {
			h.checkLogin("nextcloud")
			h.sh("nextcloud", "pidof crond")
		},
	},
	"pihole": {
		tag: "2026.09.0", next: "2026.11.0", broken: "2026.12.0", brokenOutput: failedMigration,
		url: func(h *home) string { return "http://" + h.subnet + ".2" }, watch: watchDNS,
	},
	"postgres":    {tag: "17.10", next: "17.11", broken: "17.12", brokenOutput: "postgres: not found"},
	"postgres-ha": {tag: "4.0-p3", next: "4.0-p4", broken: "4.0-p5", brokenOutput: "encodings"},
	"vaultwarden": {tag: "1.37.5", next: "1.37.6", broken: "1.38.0", brokenOutput: failedMigration},
}

// TestOfficialSelfHosted runs a sample of the examples. Like all tests of official images, it needs Incus 7.
func TestOfficialSelfHosted(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("../../../examples/self-hosted/*/main.tf")
	if err != nil || len(files) != len(selfHostedExamples) {
		t.Fatalf("selfHostedExamples must have each of %v (%v)", files, err)
	}
	module := selfHostedExamples["monitoring"]
	module.url = func(*home) string { return "https://grafana.localhost" }
	module.check = func(h *home) { h.checkLogin("grafana") }
	examples := map[string]selfHosted{"modules/stateful-app/example": module}
	for name, example := range selfHostedExamples {
		examples["self-hosted/"+name] = example
	}
	for _, folder := range sample.Of(t, 2, slices.Sorted(maps.Keys(examples))) {
		t.Run(filepath.Base(folder), func(t *testing.T) { examples[folder].run(newHome(t, folder)) })
	}
}

// run creates an example, updates it, tries a broken release, and destroys it. A client writes rows during the updates.
func (e selfHosted) run(h *home) {
	t := h.t
	if !strings.Contains(h.config, ":"+e.tag+`"`) {
		t.Fatalf("the example has no image with the tag %q: update selfHostedExamples and the lab's images", e.tag)
	}
	with := func(tag string) string { return strings.ReplaceAll(h.config, ":"+e.tag+`"`, ":"+tag+`"`) }
	check := func() {
		h.cli.settled()
		if e.check != nil {
			e.check(h)
		}
	}
	began := time.Now()
	h.cli.apply(h.config)
	t.Logf("created in %.0f s", time.Since(began).Seconds())
	check()

	if e.url == nil {
		e.url = (*home).url
	}
	url, stop := e.url(h), func() {}
	if e.watch != nil {
		stop = e.watch(h)
	}
	failed := h.writeDuring("updated", url, func() { h.cli.apply(with(e.next)) })
	failed += h.writeDuring("rolled back", url, func() {
		if e.keepsRunning {
			h.shortenRollouts(`"30s"`)
			defer h.shortenRollouts("null")
		}
		if text := h.cli.fails(with(e.broken)); !strings.Contains(text, "Error: Rolled back") || !words(e.brokenOutput).MatchString(text) {
			t.Errorf("want a rollback because of %q:\n%s", e.brokenOutput, text)
		}
	})
	stop()
	if e.noDowntime && failed > 0 {
		t.Errorf("%d writes failed", failed)
	}
	if e.brokenOutput == failedMigration {
		if release := h.get(url + "/release"); release != e.next {
			t.Errorf("release %s runs after the rollback, want %s", release, e.next)
		}
	}
	h.cli.write(with(e.next))
	check()
	if e.last != nil {
		e.last(h)
	}
	h.cli.destroy()
	h.must(h.has())
}

// TestOfficialPatroniExampleIsUpgraded upgrades container images whose command starts Patroni from PostgreSQL 15 to 17.
func TestOfficialPatroniExampleIsUpgraded(t *testing.T) {
	h := newHome(t, "self-hosted/postgres-ha")
	h.cli.apply(strings.NewReplacer("spilo-17:4.0-p3", "spilo-15:3.2-p1", `"17"`, `"15"`, "/17/", "/15/").Replace(h.config))
	h.must(h.cli.w.Write("upgrade_override.tf", `resource "homelabops_app" "postgres" { rollout = { allow_downtime = true } }`))
	h.cli.plans(h.config, "major-upgrade")
	h.writeDuring("upgraded", h.url(), func() { h.cli.apply(h.config) })
	h.cli.settled()
	h.cli.destroy()
}
