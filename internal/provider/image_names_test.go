package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// newHub returns a world with the image nginx:1.28 on an in-memory Docker Hub.
func newHub(t *testing.T, options ...incustest.Option) *world {
	t.Helper()
	w := newWorld(t, append(options, incustest.WithExtensions("instance_oci"))...)
	w.incus.AddRemoteImage("https://docker.io", "oci", "library/nginx:1.28", "")
	return w
}

func TestDockerNamesNeedNoRemote(t *testing.T) {
	t.Parallel()
	for image, at := range map[string][2]string{
		"nginx:1.28":                     {"https://docker.io", "library/nginx:1.28"},
		"lscr.io/linuxserver/nginx:1.28": {"https://lscr.io", "linuxserver/nginx:1.28"},
		"nas.example.net:5000/web:1.28":  {"https://nas.example.net:5000", "web:1.28"},
	} {
		w := newWorld(t, incustest.WithExtensions("instance_oci"))
		fingerprint := w.incus.AddRemoteImage(at[0], "oci", at[1], "")
		for r, config := range map[*testResource]values{w.app(): counted(1, values{"image": image}), w.machine(): nas(probed, values{"image": image})} {
			r.mustApply(config)
			r.expect("image_fingerprint", fingerprint)
			r.expect("version", "1.28")
			r.mustBeSettled(config)
		}
	}
}

func TestFailedPullOfANameThatMayHaveARemoteSaysSo(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	w.incus.RefuseRemote("https://docker.io", "oci", "library/imges:debian", "reading manifest debian in docker.io/library/imges: unauthorized")
	says(t, w.app().apply(counted(1, values{"image": "imges:debian"})), "Image not available", `"imges" is not a remote`, "image_remotes")
}

// lifeOf returns the requests that have created, started, stopped or deleted an instance, or pulled an image.
func lifeOf(w *world) []incustest.Request {
	return slices.DeleteFunc(w.incus.Requests(), func(r incustest.Request) bool {
		return !changesObjects(r) || (r.Method != http.MethodDelete &&
			r.Path != "/1.0/instances" && r.Path != "/1.0/images" && !strings.HasSuffix(r.Path, "/state"))
	})
}

func TestAnotherSpellingReplacesNothing(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	for r, config := range map[*testResource]values{w.app(): counted(2), w.machine(): nas(probed)} {
		config["image"] = "docker:nginx:1.28"
		r.mustApply(config)
		before := len(lifeOf(w))
		for _, image := range []string{"nginx:1.28", "docker.io/library/nginx:1.28", "docker:library/nginx:1.28"} {
			config["image"] = image
			r.plan(config).expect(t, "rollout_plan.strategy", "none")
			r.mustApply(config)
			r.mustBeSettled(config)
		}
		if after := lifeOf(w); len(after) != before {
			t.Errorf("the applies sent %v", after[before:])
		}
	}
}

func TestAnotherSpellingSurvivesALostState(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"docker:nginx:1.28", "nginx:1.28", "library/nginx:1.28"} {
		w := newHub(t)
		r := w.app()
		r.mustApply(counted(1, values{"image": "docker:nginx:1.28"}))
		killed := *r
		killed.mustApply(counted(1, values{"image": "nginx:1.28"}))
		w.mustNot("refresh", r.refresh())
		r.expect("instances.0.status", "running")
		r.mustApply(counted(1, values{"image": next}))
		r.mustBeSettled(counted(1, values{"image": next}))
		w.has("web-g0")
	}
}

func TestAnotherSpellingIsNoReasonForAReplacement(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	r := w.app()
	config := counted(1, values{"image": "docker:nginx:1.28", "volumes": values{"data": values{"path": "/data"}}})
	r.mustApply(config)
	config["image"], config["environment"] = "nginx:1.28", values{"LOG": "debug"}
	says(t, r.plan(config).diagnostics, "Change refused", "Reason for the update: environment.LOG changed")
	config["rollout"] = values{"allow_downtime": true}
	r.plan(config).expect(t, "image_fingerprint", at(r.state, "image_fingerprint"))
}

func TestRemoteCanBeRemovedAfterItsNamesAreRespelled(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	r, config := w.app(), counted(1, values{"image": "work:web:1"})
	r.mustApply(config)
	config["image"] = "registry.example.net/web:1"
	r.mustApply(config)
	w.configure(values{})
	r.mustBeSettled(config)
	w.has("web-g0")
}
