//go:build lab

package acceptance_test

import (
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
)

const serverAndWorker = `services:
  server: {image: "%[1]s/server", restart: always, volumes: ["data:/data"]}
  worker: {image: "%[1]s/worker", restart: always}
volumes: {data: {}}
`

// release moves the tags of a server and its worker. All builds have the same files, so some releases of Incus take them for one image.
func (m *movingTag) release(version string, variables ...string) {
	m.t.Helper()
	for _, name := range []string{"server", "worker"} {
		m.pushLike("example/service:1", name, []string{"latest", version}, map[string]any{
			"Labels": map[string]string{"org.opencontainers.image.version": version},
			"Env":    append([]string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "STANDIN_PORTS=8080", "RELEASE=" + name + "-" + version}, variables...),
		})
	}
}

func TestOfficialFollowedBuildsWait(t *testing.T) {
	s, tags := newStage(t), newMovingTag(t)
	s.ownImages(s.project)
	run := s.cli()
	run.file("shop/compose.yaml", fmt.Sprintf(serverAndWorker, tags.address))
	shop := func(minAge string, more ...string) string {
		return s.provider() + stack("shop", append(more, "follow_tags = true", fmt.Sprintf("min_age = %q", minAge))...)
	}
	serves := func(version string) {
		t.Helper()
		for _, name := range []string{"server", "worker"} {
			s.prints("shop-"+name, "echo $RELEASE $(cat /tmp/www/release)", fmt.Sprintf("%s-%s %[1]s-%[2]s", name, version))
		}
	}
	const first, second, third, major = "4.9.2deb12-ls7", "4.9.3deb12-ls8", "4.9.4deb12-ls9", "5.0.0deb12-ls1"

	// The registry fails once for a layer.
	tags.created = time.Unix(0, 0)
	tags.release(first, "ONLY_FIRST=1")
	var failed atomic.Bool
	layers := image.Builder{}.Directory(officialRecipe("example/service:1"))
	tags.fault.Store(new(func(r *http.Request) int {
		_, err := os.Stat(filepath.Join(layers, path.Base(r.URL.Path)))
		if err == nil && !failed.Swap(true) {
			return http.StatusServiceUnavailable
		}
		return 0
	}))
	run.apply(shop("72h"))
	serves(first)
	if !failed.Load() {
		t.Error("no layer was downloaded")
	}

	// A build from 1970 waits, and an apply without changes remembers it.
	tags.release(second)
	waiting := run.applies(shop("72h"))
	seen := time.Now()
	outputHas(t, waiting, "No changes", "Update waits", second, "waits for min_age until", "counts from the first apply")
	run.w.Env = []string{"HOMELABOPS_CHECK_HEALTH=true"}
	if nightly := run.planned(); strings.Contains(nightly, "Update waits") {
		t.Errorf("the nightly job would report:\n%s", nightly)
	}
	run.w.Env = nil

	// It gets old enough, but the worker's registry is at its limit.
	tags.fault.Store(new(func(r *http.Request) int {
		if strings.Contains(r.URL.Path, "/worker/") {
			return http.StatusTooManyRequests
		}
		return 0
	}))
	time.Sleep(time.Until(seen.Add(5 * time.Second)))
	outputHas(t, run.applies(shop("5s")), "Update held back", "could not be checked")
	serves(first)

	// The tag moves on. The build that has waited is installed all the same.
	tags.fault.Store(nil)
	tags.release(third)
	outputHas(t, run.applies(shop("5s")), "Update waits", third)
	serves(second)
	s.prints("shop-server", "grep -c ONLY_FIRST /proc/$(pidof httpd)/environ || true", "0")

	// A build with a true date is old enough at first sight. It is a major version, which fails after it is accepted.
	tags.created = time.Now().Add(-time.Second)
	tags.release(major, "STANDIN_ENDS=1")
	time.Sleep(5 * time.Second)
	outputHas(t, run.planned(), "No changes", "another major version than "+second, fmt.Sprintf("set `version` to %q", major))
	accepted := fmt.Sprintf("overrides = { server = { version = %[1]q }, worker = { version = %[1]q } }", major)
	outputHas(t, run.fails(shop("5s", accepted)), "Rolled back", "exited", "is not tried again")
	outputHas(t, run.applies(shop("5s", accepted)), "this build was rolled back")
	serves(second)
	if shown := s.instance("shop-server").Config[app.KeyVersion]; shown != second {
		t.Errorf("the instance shows the version %q, want %q", shown, second)
	}

	// The next restore point has the version that has run. The build after it has none.
	tags.release("nightly")
	outputHas(t, run.applies(shop("0s")), "Followed image has no version")
	serves("nightly")
	out, err := run.w.Run(t.Context(), "show", "-no-color")
	point := regexp.MustCompile(`before an update: .*`).FindString(run.expect(0, out, err))
	if !strings.Contains(point, second) || strings.Contains(point, major) {
		t.Errorf("want %s in the restore point, and not %s:\n%s", second, major, out.Text)
	}
	run.destroy()
}
