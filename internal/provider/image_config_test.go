package provider_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

const configUnread = "Image configuration not available"

// restartWithWork configures the provider again. Like a new process, it then has read no image.
func (w *world) restartWithWork() {
	w.t.Helper()
	w.configure(values{"image_remotes": values{"work": values{"server": workRegistry, "protocol": "oci"}}})
}

// pushWeb moves the tag work:web:1 to a new image.
func (w *world) pushWeb(build string) (fingerprint, digest string) {
	return w.incus.AddContainerImage(workRegistry, "web:1", app.ImageConfig{Command: []string{"web"}, Layers: []string{"sha256:" + build}})
}

// expectImage checks the image of the App's newest instance.
func (w *world) expectImage(fingerprint, digest string) {
	w.t.Helper()
	names := w.incus.Names()
	i, _ := w.incus.Instance(names[len(names)-1])
	if i.Config["volatile.base_image"] != fingerprint || i.Config[app.KeyDigest] != digest {
		w.t.Errorf("%s has image %s and digest %q, want %s and %q", i.Name, i.Config["volatile.base_image"], i.Config[app.KeyDigest], fingerprint, digest)
	}
}

// applyReading plans and applies in a new process, and checks whether both warn of a missing configuration.
func applyReading(r *testResource, w *world, config values, unread ...string) {
	w.t.Helper()
	w.restartWithWork()
	for _, said := range []string{texts(r.plan(config).diagnostics), texts(r.apply(config))} {
		if strings.Contains(said, "ERROR") || strings.Count(said, configUnread) != min(len(unread), 1) {
			w.t.Fatalf("want a warning with %q, got:\n%s", unread, said)
		}
		for _, part := range unread {
			if !strings.Contains(said, part) {
				w.t.Errorf("want %q in:\n%s", part, said)
			}
		}
	}
}

func TestServerPullsTheImageThatWasRead(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	w.pushWeb("planned")
	r := w.app()
	planned := r.plan(containerApp())
	fingerprint, digest := w.pushWeb("applied")
	w.restartWithWork()
	w.incus.Registry().Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
		if strings.Contains(request.URL.Path, "/blobs/") {
			w.pushWeb("after the read")
		}
		return false
	})
	w.mustNot("apply", r.carryOut(planned))
	w.expectImage(fingerprint, digest)
}

func TestNewInstancesOfAPinnedImageIgnoreTheMovedTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, digest := w.pushWeb("first")
	r := w.app()
	r.mustApply(containerApp())
	w.pushWeb("second")
	before := len(w.incus.Registry().Requests())
	applyReading(r, w, containerApp(values{"environment": values{"A": "1"}}))
	w.expectImage(fingerprint, digest)

	w.incus.RemoveImage(fingerprint)
	applyReading(r, w, containerApp(values{"environment": values{"A": "2"}}))
	w.expectImage(fingerprint, digest)
	if sent := strings.Join(w.incus.Registry().Requests()[before:], "\n"); strings.Contains(sent, "/manifests/1") || !strings.Contains(sent, digest) {
		t.Errorf("want requests only for the digest, got:\n%s", sent)
	}
}

func TestWithoutARecordedDigestTheFingerprintDecides(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		w := newContainerWorld(t, currentIncus)
		fingerprint, digest := w.pushWeb("first")
		r := w.app()
		r.mustApply(containerApp())
		w.edit("web-g0", func(i *incus.Instance) { delete(i.Config, app.KeyDigest) })
		r.mustBeSettled(containerApp())
		var unread []string
		if moved {
			w.pushWeb("second")
			digest, unread = "", []string{"refers to another image"}
		}
		applyReading(r, w, containerApp(values{"environment": values{"A": "1"}}), unread...)
		w.expectImage(fingerprint, digest)
	}
}

func TestRegistryThatOnlyTheServerCanReadIsOneWarning(t *testing.T) {
	t.Parallel()
	for status, advice := range map[int]string{
		http.StatusInternalServerError: "Check the network", http.StatusUnauthorized: "set a valid `username`", http.StatusTooManyRequests: "Try again later",
	} {
		w := newContainerWorld(t, currentIncus)
		fingerprint, _ := w.pushWeb("first")
		w.incus.Registry().Fail(status)
		r := w.app()
		applyReading(r, w, containerApp(values{"replicas": 2}), "health check, ports and volumes", advice)
		w.expectImage(fingerprint, "")
		r.mustBeSettled(containerApp(values{"replicas": 2}))
	}
}

func TestMirrorWithOtherContentIsPulledByTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, _ := w.pushWeb("mirrored")
	w.incus.Registry().Add(workRegistry, "web:1", app.ImageConfig{Layers: []string{"sha256:newer"}})
	warns(t, w.app().apply(containerApp()), configUnread, "refers to another image")
	w.expectImage(fingerprint, "")
}

func TestServerThatCannotPullTheDigestPullsTheTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, digest := w.pushWeb("first")
	w.incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/images"), "reading manifest: denied")
	applyReading(w.app(), w, containerApp())
	w.expectImage(fingerprint, digest)
}

func TestRegistryWithPlainHTTPAPathAndALogin(t *testing.T) {
	t.Parallel()
	const server = "http://nas.example.net:5000/team"
	w := newWorldUnconfigured(t, currentIncus)
	w.configure(values{"image_remotes": values{"nas": values{"server": server, "protocol": "oci", "username": "ci", "password": "token"}}})
	fingerprint, digest := w.incus.AddContainerImage(server, "web:1", app.ImageConfig{Command: []string{"web"}})
	w.incus.Registry().Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
		if _, password, _ := request.BasicAuth(); request.URL.Scheme != "http" || (request.URL.Path != "/v2/" && password != "token") {
			t.Errorf("got %s with the password %q", request.URL, password)
		}
		return false
	})
	w.app().mustApply(containerApp(values{"image": "nas.example.net:5000/team/web:1"}))
	w.expectImage(fingerprint, digest)
}

func TestCertificateIsForIncusServersAndRegistries(t *testing.T) {
	t.Parallel()
	listening := httptest.NewTLSServer(nil)
	defer listening.Close()
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: listening.Certificate().Raw}))
	w := newWorldUnconfigured(t)
	remote := func(protocol string) values {
		return values{"image_remotes": values{"work": values{"server": workRegistry, "protocol": protocol, "certificate": certificate}}}
	}
	w.configure(remote("incus"))
	w.configure(remote("oci"))
	says(t, w.tryConfigure(remote("simplestreams")), "Invalid image remote", `requires protocol = "incus" or "oci"`)
}

func TestPlanSaysThatTheRegistryLacksTheImage(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	w.incus.Registry().AddFile(workRegistry, "web:3", map[string]any{"os": "linux", "architecture": "arm64"})
	for image, cause := range map[string]string{"work:web:9": "has no such image", "work:web:3": "only for linux/arm64"} {
		config := containerApp(values{"image": image})
		warns(t, w.app().plan(config).diagnostics, "Image not found in the registry", cause)
		says(t, w.app().apply(config), "Image not available", "Nothing was changed")
	}
	w.has()
}

func TestRegistryIsReadOnlyForNewContainers(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	config := func(n int) values { return containerApp(values{"name": fmt.Sprint("web", n)}) }
	var all []*testResource
	for n := range 8 {
		all = append(all, w.app())
		all[n].mustApply(config(n))
	}
	sent := w.incus.Registry().Requests()
	if len(sent) != 3 {
		t.Errorf("8 Apps with one image sent %q", sent)
	}

	w.restartWithWork()
	w.nextCommand()
	w.incus.ResetRequests()
	for n, r := range all {
		w.mustNot("refresh", r.refresh())
		refreshed := len(w.incus.Requests())
		if n == 0 { // the first plan reads the usage of the pool
			refreshed++
		}
		if !r.plan(config(n)).empty(r) || len(w.incus.Requests()) > refreshed {
			t.Errorf("the plan of App %d has changes, or sent %v", n, w.incus.Requests()[refreshed:])
		}
	}
	for _, request := range w.incus.Requests() {
		if strings.Contains(request.Path, "/images") {
			t.Errorf("a refresh sent %v", request)
		}
	}
	if got := len(w.incus.Requests()); got > 2*len(all)+2 {
		t.Errorf("a plan of 8 Apps sent %d requests to Incus", got)
	}
	all[0].mustApply(with(config(0), "description", "updated in place"))
	w.mustNot("destroy", all[1].destroy())
	w.app().mustApply(counted(1)) // a system image
	if now := w.incus.Registry().Requests(); len(now) > len(sent) {
		t.Errorf("the registry got %q", now[len(sent):])
	}
}

func TestServerWithoutContainerImagesReadsNoRegistry(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithExtensions())
	says(t, w.app().plan(containerApp()).diagnostics, "Change refused", "requires Incus 6.3")
	if sent := w.incus.Registry().Requests(); len(sent) > 0 {
		t.Errorf("the registry got %q", sent)
	}
}
