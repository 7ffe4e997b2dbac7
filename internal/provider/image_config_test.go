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
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

const configUnread = "Image configuration not available"

// applyReading plans and applies in a new process, and checks whether both warn of a missing configuration.
func applyReading(r *TestResource, w *World, config Values, unread ...string) {
	w.T.Helper()
	w.RestartWithWork()
	for _, said := range []string{Texts(r.Plan(config).Diagnostics), Texts(r.Apply(config))} {
		if strings.Contains(said, "ERROR") || strings.Count(said, configUnread) != min(len(unread), 1) {
			w.T.Fatalf("want a warning with %q, got:\n%s", unread, said)
		}
		for _, part := range unread {
			if !strings.Contains(said, part) {
				w.T.Errorf("want %q in:\n%s", part, said)
			}
		}
	}
}

func TestServerPullsTheImageThatWasRead(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	w.PushWeb("planned")
	r := w.App()
	planned := r.Plan(containerApp())
	fingerprint, digest := w.PushWeb("applied")
	w.RestartWithWork()
	w.Incus.Registry().Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
		if strings.Contains(request.URL.Path, "/blobs/") {
			w.PushWeb("after the read")
		}
		return false
	})
	w.MustNot("apply", r.CarryOut(planned))
	w.ExpectImage(fingerprint, digest)
}

func TestNewInstancesOfAPinnedImageIgnoreTheMovedTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, digest := w.PushWeb("first")
	r := w.App()
	r.MustApply(containerApp())
	w.PushWeb("second")
	before := len(w.Incus.Registry().Requests())
	applyReading(r, w, containerApp(Values{"environment": Values{"A": "1"}}))
	w.ExpectImage(fingerprint, digest)

	w.Incus.RemoveImage(fingerprint)
	applyReading(r, w, containerApp(Values{"environment": Values{"A": "2"}}))
	w.ExpectImage(fingerprint, digest)
	if sent := strings.Join(w.Incus.Registry().Requests()[before:], "\n"); strings.Contains(sent, "/manifests/1") || !strings.Contains(sent, digest) {
		t.Errorf("want requests only for the digest, got:\n%s", sent)
	}
}

func TestWithoutARecordedDigestTheFingerprintDecides(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		w := newContainerWorld(t, currentIncus)
		fingerprint, digest := w.PushWeb("first")
		r := w.App()
		r.MustApply(containerApp())
		w.Edit("web-g0", func(i *incus.Instance) { delete(i.Config, app.KeyDigest) })
		r.MustBeSettled(containerApp())
		var unread []string
		if moved {
			w.PushWeb("second")
			digest, unread = "", []string{"refers to another image"}
		}
		applyReading(r, w, containerApp(Values{"environment": Values{"A": "1"}}), unread...)
		w.ExpectImage(fingerprint, digest)
	}
}

func TestRegistryThatOnlyTheServerCanReadIsOneWarning(t *testing.T) {
	t.Parallel()
	for status, advice := range map[int]string{
		http.StatusInternalServerError: "Check the network", http.StatusUnauthorized: "set a valid `username`", http.StatusTooManyRequests: "Try again later",
	} {
		w := newContainerWorld(t, currentIncus)
		fingerprint, _ := w.PushWeb("first")
		w.Incus.Registry().Fail(status)
		r := w.App()
		applyReading(r, w, containerApp(Values{"replicas": 2}), "health check, ports and volumes", advice)
		w.ExpectImage(fingerprint, "")
		r.MustBeSettled(containerApp(Values{"replicas": 2}))
	}
}

func TestMirrorWithOtherContentIsPulledByTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, _ := w.PushWeb("mirrored")
	w.Incus.Registry().Add(WorkRegistry, "web:1", app.ImageConfig{Layers: []string{"sha256:newer"}})
	Warns(t, w.App().Apply(containerApp()), configUnread, "refers to another image")
	w.ExpectImage(fingerprint, "")
}

func TestServerThatCannotPullTheDigestPullsTheTag(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	fingerprint, digest := w.PushWeb("first")
	w.Incus.FailOperation(1, incustest.To(http.MethodPost, "/1.0/images"), "reading manifest: denied")
	applyReading(w.App(), w, containerApp())
	w.ExpectImage(fingerprint, digest)
}

func TestRegistryWithPlainHTTPAPathAndALogin(t *testing.T) {
	t.Parallel()
	const server = "http://nas.example.net:5000/team"
	w := NewWorldUnconfigured(t, currentIncus)
	w.Configure(Values{"image_remotes": Values{"nas": Values{"server": server, "protocol": "oci", "username": "ci", "password": "token"}}})
	fingerprint, digest := w.Incus.AddContainerImage(server, "web:1", app.ImageConfig{Command: []string{"web"}})
	w.Incus.Registry().Intercept(func(_ http.ResponseWriter, request *http.Request) bool {
		if _, password, _ := request.BasicAuth(); request.URL.Scheme != "http" || (request.URL.Path != "/v2/" && password != "token") {
			t.Errorf("got %s with the password %q", request.URL, password)
		}
		return false
	})
	w.App().MustApply(containerApp(Values{"image": "nas.example.net:5000/team/web:1"}))
	w.ExpectImage(fingerprint, digest)
}

func TestCertificateIsForIncusServersAndRegistries(t *testing.T) {
	t.Parallel()
	listening := httptest.NewTLSServer(nil)
	defer listening.Close()
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: listening.Certificate().Raw}))
	w := NewWorldUnconfigured(t)
	remote := func(protocol string) Values {
		return Values{"image_remotes": Values{"work": Values{"server": WorkRegistry, "protocol": protocol, "certificate": certificate}}}
	}
	w.Configure(remote("incus"))
	w.Configure(remote("oci"))
	Says(t, w.TryConfigure(remote("simplestreams")), "Invalid image remote", `requires protocol = "incus" or "oci"`)
}

func TestPlanSaysThatTheRegistryLacksTheImage(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	w.Incus.Registry().AddFile(WorkRegistry, "web:3", map[string]any{"os": "linux", "architecture": "arm64"})
	for image, cause := range map[string]string{"work:web:9": "has no such image", "work:web:3": "only for linux/arm64"} {
		config := containerApp(Values{"image": image})
		Warns(t, w.App().Plan(config).Diagnostics, "Image not found in the registry", cause)
		Says(t, w.App().Apply(config), "Image not available", "Nothing was changed")
	}
	w.Has()
}

func TestRegistryIsReadOnlyForNewContainers(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, currentIncus)
	config := func(n int) Values { return containerApp(Values{"name": fmt.Sprint("web", n)}) }
	var all []*TestResource
	for n := range 8 {
		all = append(all, w.App())
		all[n].MustApply(config(n))
	}
	sent := w.Incus.Registry().Requests()
	if len(sent) != 3 {
		t.Errorf("8 Apps with one image sent %q", sent)
	}

	w.RestartWithWork()
	w.NextCommand()
	w.Incus.ResetRequests()
	for n, r := range all {
		w.MustNot("refresh", r.Refresh())
		refreshed := len(w.Incus.Requests())
		if n == 0 { // the first plan reads the usage of the pool
			refreshed++
		}
		if !r.Plan(config(n)).Empty(r) || len(w.Incus.Requests()) > refreshed {
			t.Errorf("the plan of App %d has changes, or sent %v", n, w.Incus.Requests()[refreshed:])
		}
	}
	for _, request := range w.Incus.Requests() {
		if strings.Contains(request.Path, "/images") {
			t.Errorf("a refresh sent %v", request)
		}
	}
	if got := len(w.Incus.Requests()); got > 2*len(all)+2 {
		t.Errorf("a plan of 8 Apps sent %d requests to Incus", got)
	}
	all[0].MustApply(With(config(0), "description", "updated in place"))
	w.MustNot("destroy", all[1].Destroy())
	w.App().MustApply(Counted(1)) // a system image
	if now := w.Incus.Registry().Requests(); len(now) > len(sent) {
		t.Errorf("the registry got %q", now[len(sent):])
	}
}

func TestServerWithoutContainerImagesReadsNoRegistry(t *testing.T) {
	t.Parallel()
	w := newContainerWorld(t, incustest.WithExtensions())
	Says(t, w.App().Plan(containerApp()).Diagnostics, "Change refused", "requires Incus 6.3")
	if sent := w.Incus.Registry().Requests(); len(sent) > 0 {
		t.Errorf("the registry got %q", sent)
	}
}
