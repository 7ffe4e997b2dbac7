//go:build lab

package acceptance_test

import (
	"crypto/sha256"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// movingTag is a registry with the tag vaultwarden/server:latest. Incus and the provider trust its certificate.
type movingTag struct {
	t       *testing.T
	address string
	now     atomic.Pointer[registry.Registry]
	watch   atomic.Pointer[func(*http.Request)]     // sees each request first
	fault   atomic.Pointer[func(*http.Request) int] // returns the status of an error, or 0
	created time.Time                               // of the next pushes; zero for the date of the lab's images
}

func newMovingTag(t *testing.T) *movingTag {
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("this test adds a trusted certificate, so it must run in tools/incus7")
	}
	m := &movingTag{t: t}
	m.now.Store(&registry.Registry{Images: map[string]string{}})
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if watch := m.watch.Load(); watch != nil {
			(*watch)(r)
		}
		if fault := m.fault.Load(); fault != nil {
			if status := (*fault)(r); status != 0 {
				w.WriteHeader(status)
				return
			}
		}
		m.now.Load().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	trusted := "/etc/ssl/certs/" + strings.ReplaceAll(t.Name(), "/", "-") + ".pem"
	m.must(os.WriteFile(trusted, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	t.Cleanup(func() { _ = os.Remove(trusted) })
	m.address = server.Listener.Addr().String()
	return m
}

func (m *movingTag) must(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// push moves the tag to a release, which gets a version label. It returns the digest.
func (m *movingTag) push(release string) string {
	m.t.Helper()
	labels := map[string]string{"org.opencontainers.image.version": release}
	return m.pushLike("vaultwarden/server:"+release, "vaultwarden/server", []string{"latest", release}, map[string]any{"Labels": labels})
}

func officialRecipe(name string) image.Recipe {
	recipes := image.Officials()
	return recipes[slices.IndexFunc(recipes, func(r image.Recipe) bool { return r.Official.Repository+":"+r.Official.Tag == name })]
}

// pushLike pushes an image of the lab with changes to its configuration, and returns the digest.
func (m *movingTag) pushLike(base, repository string, tags []string, changes map[string]any) string {
	m.t.Helper()
	from, to := image.Builder{}.Directory(officialRecipe(base)), m.t.TempDir()
	read := func(name any) (document map[string]any) {
		data, err := os.ReadFile(filepath.Join(from, fmt.Sprint(name)))
		m.must(err)
		m.must(json.Unmarshal(data, &document))
		return document
	}
	write := func(document any) (digest string, size int) {
		data, err := json.Marshal(document)
		m.must(err)
		digest = fmt.Sprintf("sha256:%x", sha256.Sum256(data))
		m.must(os.WriteFile(filepath.Join(to, digest), data, 0o600))
		return digest, len(data)
	}
	manifest := read(image.ManifestFile)
	descriptor, _ := manifest["config"].(map[string]any)
	file := read(descriptor["digest"])
	config, _ := file["config"].(map[string]any)
	maps.Copy(config, changes)
	if !m.created.IsZero() {
		file["created"] = m.created
	}
	descriptor["digest"], descriptor["size"] = write(file)
	digest, _ := write(manifest)
	m.must(os.Symlink(digest, filepath.Join(to, image.ManifestFile)))
	images := maps.Clone(m.now.Load().Images)
	images[repository+":layers-"+filepath.Base(from)] = from
	for _, tag := range tags {
		images[repository+":"+tag] = to
	}
	m.now.Store(&registry.Registry{Images: images})
	return digest
}

// TestOfficialFollowedTag moves a tag to a good build, and then to a build that damages its database.
func TestOfficialFollowedTag(t *testing.T) {
	s, tag := newStage(t), newMovingTag(t)
	run := s.cli()
	config := s.provider() + fmt.Sprintf(`
resource "homelabops_app" "vault" {
  name       = "vault"
  type       = "generic-stateful"
  image      = "%s/vaultwarden/server:latest"
  follow_tag = true
  replicas   = 1
  volumes    = { data = { path = "/data" } }
  health     = { http = { port = 80, path = "/alive" }, interval = "500ms" }
  rollout    = { min_healthy_time = "0s", settle_time = "0s", healthy_deadline = "15s" }
}
`, tag.address)
	show := func(title string, code int, arguments ...string) string {
		t.Helper()
		out, err := run.w.Run(t.Context(), slices.Insert(slices.Clone(arguments), 1, "-no-color")...)
		t.Logf("%s\n%s", title, out.Text)
		return run.expect(code, out, err)
	}
	curl := func(path string, more ...string) string {
		return strings.TrimSpace(s.incus(slices.Concat([]string{"exec", "vault", "--", "curl", "-fsS", "http://127.0.0.1" + path}, more)...))
	}
	serves := func(version, rows string) {
		t.Helper()
		is, count := curl("/"), curl("/count")
		t.Logf("the App serves %s, with %s rows", is, count)
		if !strings.Contains(is, version) || count != rows {
			t.Fatalf("want version %s with %s rows", version, rows)
		}
	}
	plan := []string{"plan", "-detailed-exitcode", "-out=plan"}

	first := tag.push("1.34.3")
	run.apply(config)
	curl("/rows", "-d", "1")

	good := tag.push("1.35.0")
	outputHas(t, run.applies(strings.Replace(config, "follow_tag = true", "follow_tag = true\n  min_age = \"3d\"", 1)), "Update waits", "1.35.0")
	serves("1.34.3", "1")
	run.write(config)
	outputHas(t, show("The tag has moved to a good build.", 2, plan...), first, good, `"1.34.3" -> "1.35.0"`)
	bad := tag.push("1.36.0")
	show("The tag has moved again, and the saved plan is applied.", 0, "apply", "plan")
	serves("1.35.0", "1")
	outputHas(t, s.incus("storage", "volume", "snapshot", "list", "default", "vault-0-data", "--format", "csv"), "1.34.3")
	curl("/rows", "-d", "2")

	outputHas(t, show("The tag refers to a bad build.", 2, plan...), good, bad, `"1.35.0" -> "1.36.0"`)
	outputHas(t, show("The bad build is applied.", 1, "apply", "plan"), "Rolled back", "500 Internal Server Error", "not tried again")
	serves("1.35.0", "2")

	outputHas(t, show("The next plan.", 0, plan...), "No changes", "Update held back", "was rolled back")

	pid := func() string { return regexp.MustCompile(`PID: \d+`).FindString(s.incus("info", "vault")) }
	before := pid()
	remote := fmt.Sprintf("  image_remotes = { lab = { server = \"https://%s\", protocol = \"oci\" } }\n  project", tag.address)
	run.apply(strings.Replace(strings.Replace(config, tag.address+"/", "lab:", 1), "  project", remote, 1))
	if after := pid(); after != before || before == "" {
		t.Errorf("another spelling of the image has changed %q to %q", before, after)
	}
	run.settled()
	run.destroy()
}

// TestOfficialBuildsOfASlowRegistry begins while the registry is offline. Its first build then needs two seconds for each answer.
func TestOfficialBuildsOfASlowRegistry(t *testing.T) {
	s, tag := newStage(t), newMovingTag(t)
	run := s.cli()
	push := func(release string, tags ...string) {
		tag.pushLike("example/service:1", "web", tags, map[string]any{"Labels": map[string]string{"org.opencontainers.image.version": release}})
	}
	shop := func(name, accepted string) string {
		run.file("shop/compose.yaml", fmt.Sprintf("services: {web: {image: '%s/web:%s', volumes: [/cache]}}", tag.address, name))
		return s.provider() + stack("shop", "follow_tags = true", fmt.Sprintf("overrides = { web = { version = %q } }", accepted))
	}
	runs := func(want string) {
		t.Helper()
		if got := strings.TrimSpace(s.incus("config", "get", "shop-web", "user.homelab-ops.version")); got != want {
			t.Errorf("the instance has the version %q, want %q", got, want)
		}
		out, err := run.w.Plan(t.Context())
		run.expect(0, out, err)
	}

	push("2.3.4", "latest")
	returns := time.Now().Add(25 * time.Second)
	tag.fault.Store(new(func(*http.Request) int {
		if time.Now().Before(returns) {
			return http.StatusServiceUnavailable
		}
		time.Sleep(2 * time.Second)
		return 0
	}))
	run.apply(shop("latest", "2"))
	tag.fault.Store(nil)
	runs("2.3.4")

	push("1.9.0", "1.9.0")
	says(t, run.applies(shop("1.9.0", "2")), "2.3.4 → 1.9.0 (downgrade)")
	runs("1.9.0")

	push("3.0.0", "latest")
	says(t, run.fails(shop("latest", "2")), "another major version than 1.9.0")
	says(t, run.applies(shop("latest", "3")), "1.9.0 → 3.0.0 (major)")
	runs("3.0.0")
}
