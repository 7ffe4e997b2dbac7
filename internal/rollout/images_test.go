package rollout_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/rollouttest"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// TestDownloadedImagesAreDeletedWhenUnused checks which images the server has after each change of an App. The images come from a
// remote, so the server downloads them.
func TestDownloadedImagesAreDeletedWhenUnused(t *testing.T) {
	const remote = "https://images.example.net"
	bubble(t, 2, func(t *testing.T, s *sim) {
		s.Remotes = map[string]plan.ImageRemote{"r": {Server: remote, Protocol: "simplestreams"}}
		fingerprints := map[string]string{}
		for _, version := range []string{"1.0.0", "1.1.0", "2.0.0"} {
			fingerprints[version] = s.Server.AddRemoteImage(remote, "simplestreams", "web/"+version, version)
		}
		want := func(version string) plan.Request {
			w := s.To(version)
			w.App.Image = "r:web/" + version
			return w
		}
		expect := func(when string, versions ...string) {
			t.Helper()
			for version, fingerprint := range fingerprints {
				_, err := s.Incus.GetImage(t.Context(), fingerprint)
				if has, wanted := !errors.Is(err, incus.ErrNotFound), slices.Contains(versions, version); has != wanted {
					t.Errorf("%s: the server has the image of %s: %t, want %t", when, version, has, wanted)
				}
			}
		}
		s.Must(s.Apply(s.Context(), rollouttest.ToCreate(want("1.0.0"))))
		expect("after the creation", "1.0.0")
		s.Must(s.Apply(s.Context(), rollouttest.ToUpdate(want("1.1.0"))))
		expect("after an update", "1.1.0")
		s.Unhealthy("web-0-g2")
		s.Fails(s.Apply(s.Context(), rollouttest.ToUpdate(want("2.0.0")))).As(rollout.ErrRolledBack, "connection refused")
		expect("after a rollback", "1.1.0")
		s.Must(s.DestroyApp())
		expect("after the destroy")
	})
}

func TestImageThatAnotherAppHasDeletedIsDownloadedAgain(t *testing.T) {
	const remote = "https://images.example.net"
	for name, one := range map[string]struct {
		meanwhile func(*incustest.Server)
		refusal   string
	}{
		"same image": {meanwhile: func(*incustest.Server) {}},
		"name has moved": {
			func(s *incustest.Server) { s.AddRemoteImage(remote, "simplestreams", "web", "2.0.0") }, `"web" now refers to another image`,
		},
		"remote refuses": {
			func(s *incustest.Server) { s.RefuseRemote(remote, "simplestreams", "web", "try later") }, "could not download it again",
		},
		"conflict of the download is no conflict of instances": {
			func(s *incustest.Server) {
				for n := 1; n <= 10; n++ { // more than the client's own attempts
					s.FailNth(n, incustest.To(http.MethodPost, "/1.0/images"), http.StatusConflict, "Image already exists")
				}
			}, "could not download it again",
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, s *sim) {
				s.Remotes = map[string]plan.ImageRemote{"r": {Server: remote, Protocol: "simplestreams"}}
				fingerprint := s.Server.AddRemoteImage(remote, "simplestreams", "web", "1.1.0")
				s.MustCreate()
				s.Server.Meanwhile(1, incustest.To(http.MethodPost, "/1.0/instances"), func(context.Context) bool {
					s.Server.RemoveImage(fingerprint)
					one.meanwhile(s.Server)
					return true
				})
				want := s.To("1.1.0")
				want.App.Image = "r:web"
				result, err := s.Apply(s.Context(), rollouttest.ToUpdate(want))
				all := result.App.Instances()
				if len(all) != 1 || !all[0].Running() || (all[0].Tags.Image == fingerprint) != (one.refusal == "") {
					t.Errorf("after the update (%v), the App has %+v", err, all)
				}
				if (err == nil) != (one.refusal == "") || (err != nil && !strings.Contains(err.Error(), one.refusal)) {
					t.Errorf("the update returned %v, want %q", err, one.refusal)
				}
				if errors.Is(err, inventory.ErrExists) {
					t.Errorf("the error blames the name of the instance: %v", err)
				}
			})
		})
	}
}
