package provider_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// newHub returns a world with the image nginx:1.28 on an in-memory Docker Hub.
func newHub(t *testing.T, options ...incustest.Option) *World {
	t.Helper()
	w := NewWorld(t, append(options, incustest.WithExtensions("instance_oci"))...)
	w.Incus.AddRemoteImage("https://docker.io", "oci", "library/nginx:1.28", "")
	return w
}

func TestDockerNamesNeedNoRemote(t *testing.T) {
	t.Parallel()
	for image, at := range map[string][2]string{
		"nginx:1.28":                     {"https://docker.io", "library/nginx:1.28"},
		"lscr.io/linuxserver/nginx:1.28": {"https://lscr.io", "linuxserver/nginx:1.28"},
		"nas.example.net:5000/web:1.28":  {"https://nas.example.net:5000", "web:1.28"},
	} {
		w := NewWorld(t, incustest.WithExtensions("instance_oci"))
		fingerprint := w.Incus.AddRemoteImage(at[0], "oci", at[1], "")
		for r, config := range map[*TestResource]Values{w.App(): Counted(1, Values{"image": image}), w.Machine(): Nas(Probed, Values{"image": image})} {
			r.MustApply(config)
			r.Expect("image_fingerprint", fingerprint)
			r.Expect("version", "1.28")
			r.MustBeSettled(config)
		}
	}
}

func TestFailedPullOfANameThatMayHaveARemoteSaysSo(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	w.Incus.RefuseRemote("https://docker.io", "oci", "library/imges:debian", "reading manifest debian in docker.io/library/imges: unauthorized")
	Says(t, w.App().Apply(Counted(1, Values{"image": "imges:debian"})), "Image not available", `"imges" is not a remote`, "image_remotes")
}

// lifeOf returns the requests that have created, started, stopped or deleted an instance, or pulled an image.
func lifeOf(w *World) []incustest.Request {
	return slices.DeleteFunc(w.Incus.Requests(), func(r incustest.Request) bool {
		return !ChangesObjects(r) || (r.Method != http.MethodDelete &&
			r.Path != "/1.0/instances" && r.Path != "/1.0/images" && !strings.HasSuffix(r.Path, "/state"))
	})
}

func TestAnotherSpellingReplacesNothing(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	for r, config := range map[*TestResource]Values{w.App(): Counted(2), w.Machine(): Nas(Probed)} {
		config["image"] = "docker:nginx:1.28"
		r.MustApply(config)
		before := len(lifeOf(w))
		for _, image := range []string{"nginx:1.28", "docker.io/library/nginx:1.28", "docker:library/nginx:1.28"} {
			config["image"] = image
			r.Plan(config).Expect(t, "rollout_plan.strategy", "none")
			r.MustApply(config)
			r.MustBeSettled(config)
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
		r := w.App()
		r.MustApply(Counted(1, Values{"image": "docker:nginx:1.28"}))
		killed := *r
		killed.MustApply(Counted(1, Values{"image": "nginx:1.28"}))
		w.MustNot("refresh", r.Refresh())
		r.Expect("instances.0.status", "running")
		r.MustApply(Counted(1, Values{"image": next}))
		r.MustBeSettled(Counted(1, Values{"image": next}))
		w.Has("web-g0")
	}
}

func TestAnotherSpellingIsNoReasonForAReplacement(t *testing.T) {
	t.Parallel()
	w := newHub(t)
	r := w.App()
	config := Counted(1, Values{"image": "docker:nginx:1.28", "volumes": Values{"data": Values{"path": "/data"}}})
	r.MustApply(config)
	config["image"], config["environment"] = "nginx:1.28", Values{"LOG": "debug"}
	Says(t, r.Plan(config).Diagnostics, "Change refused", "Reason for the update: environment.LOG changed")
	config["rollout"] = Values{"allow_downtime": true}
	r.Plan(config).Expect(t, "image_fingerprint", At(r.State, "image_fingerprint"))
}

func TestRemoteCanBeRemovedAfterItsNamesAreRespelled(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	r, config := w.App(), Counted(1, Values{"image": "work:web:1"})
	r.MustApply(config)
	config["image"] = "registry.example.net/web:1"
	r.MustApply(config)
	w.Configure(Values{})
	r.MustBeSettled(config)
	w.Has("web-g0")
}
