//go:build lab

package acceptance_test

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// pushServices publishes different images of example/service, and returns the services of a Compose file that runs them.
func (m *movingTag) pushServices(count int) (services string) {
	from, images := officialDirectories()["example/service:1"], map[string]string{}
	original, err := os.ReadFile(filepath.Join(from, image.ManifestFile))
	m.must(err)
	for n := range count {
		var manifest map[string]any
		m.must(json.Unmarshal(original, &manifest))
		manifest["annotations"] = map[string]string{"number": fmt.Sprint(m.address, n)}
		text, err := json.Marshal(manifest)
		m.must(err)
		to, digest := m.t.TempDir(), fmt.Sprintf("sha256:%x", sha256.Sum256(text))
		m.must(os.WriteFile(filepath.Join(to, digest), text, 0o600))
		m.must(os.Symlink(digest, filepath.Join(to, image.ManifestFile)))
		images[fmt.Sprintf("s%d:latest", n)] = to
		images[fmt.Sprintf("s%d:layers", n)] = from
		services += fmt.Sprintf("  s%d: {image: '%s/s%[1]d', restart: always, environment: {STANDIN_ENDS: '${STATUS:-}'}}\n", n, m.address)
	}
	m.now.Store(&registry.Registry{Images: images})
	return services
}

// Docker Hub counts each GET of a manifest as a pull. The provider needs one for an image, and Incus 7.0.2 two: to inspect it and to copy it.
func TestOfficialPullsAreFew(t *testing.T) {
	s, tags := newStage(t), newMovingTag(t)
	run := s.cli()
	var pulls atomic.Int64
	tags.watch.Store(new(func(r *http.Request) {
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, "/manifests/") {
			pulls.Add(1)
		}
	}))
	counted := func(step string, want int64) {
		t.Helper()
		if got := pulls.Swap(0); got != want {
			t.Errorf("%s has made %d pulls, want %d", step, got, want)
		}
	}
	const images = 2
	run.file("shop/compose.yaml", "services:\n"+tags.pushServices(images))
	failure := run.fails(s.provider() + stack("shop", "follow_tags = true", `variables = { STATUS = "1" }`))
	outputHas(t, failure, "the main process of shop-s", "exited")
	counted("the first apply", 3*images)
	run.apply(s.provider() + stack("shop", "follow_tags = true"))
	counted("the second try", 0)
	run.apply("")
	counted("an apply without a moved tag", 0)
	run.destroy()
}
