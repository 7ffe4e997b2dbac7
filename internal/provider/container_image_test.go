package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
	. "github.com/homelabops/terraform-provider-homelabops/internal/test/providertest"
)

// newRegistry returns a world whose server supports container images, with the image work:web:1 in a private registry.
func newRegistry(t *testing.T) *World {
	t.Helper()
	w := NewWorldUnconfigured(t, incustest.WithExtensions("instance_oci"))
	remote := Values{"server": "https://registry.example.net", "protocol": "oci", "username": "ci", "password": "hush!", "send_login": true}
	w.Configure(Values{"image_remotes": Values{"work": remote}})
	w.Incus.AddRemoteImage("https://registry.example.net", "oci", "web:1", "1")
	return w
}

func TestContainerSettingsReachTheInstance(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	for kind, r := range map[string]*TestResource{"web-g0": w.App(), "nas": w.Machine()} {
		config := Values{
			"image": "work:web:1", "command": []any{"/bin/web", "--title", "My web"}, "user": "1000:2000", "working_dir": "/srv", "stop_signal": "SIGINT",
			"config": Values{"oci.dns.nameservers": "192.0.2.53"},
		}
		if kind == "nas" {
			config = Nas(Probed, config)
		} else {
			config = Counted(1, config)
		}
		r.MustApply(config)
		i, ok := w.Incus.Instance(kind)
		if !ok {
			t.Fatalf("%s does not exist; the server has %v", kind, w.Incus.Names())
		}
		for key, want := range map[string]string{
			"oci.entrypoint": "/bin/web --title 'My web'", "oci.uid": "1000", "oci.gid": "2000", "oci.cwd": "/srv",
			"raw.lxc": "lxc.signal.halt = SIGINT\nlxc.execute.cmd =\nlxc.init.cmd = \"/.launcher\"\n" +
				"lxc.init.uid = 0\nlxc.init.gid = 0\nlxc.init.cwd = /\n" + launcher.ServerResolvConfLine,
			"oci.dns.nameservers": "192.0.2.53",
		} {
			if i.Config[key] != want {
				t.Errorf("%s has %s = %q, want %q", kind, key, i.Config[key], want)
			}
		}
		r.MustBeSettled(config)
	}
}

func TestContainerSettingsRequireAContainerImage(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	Says(t, w.App().Apply(Counted(1, Values{"command": []any{"/bin/web"}})), "Change refused", "require a container image", `"web/1.0.0" is a system image`)
	w.Has()
}

func TestFailedPullSaysWhatToDo(t *testing.T) {
	t.Parallel()
	for answer, parts := range map[string][]string{
		"reading manifest 2 in registry.example.net/web: manifest unknown": {"https://registry.example.net has no such image", "tag"},
		"reading manifest 2 in registry.example.net/web: unauthorized":     {"https://registry.example.net denies access", `password`},
		"fetching blob: received unexpected HTTP status: 503":              {"has failed several times", "Apply again later"},
		"dial tcp 192.0.2.7:443: connect: connection refused":              {"can't connect to https://registry.example.net"},
		`no image found in image index for architecture "amd64"`:           {"architecture of the server"},
		`Image "acaf" already exists in a different format`:                {"incus image copy", "--target-project default"},
		`no access to "https://ci:hush%21@registry.example.net"`:           {"https://registry.example.net"},
	} {
		w := newRegistry(t)
		w.Incus.RefuseRemote("https://registry.example.net", "oci", "web:2", answer)
		diagnostics := w.App().Apply(Counted(1, Values{"image": "work:web:2"}))
		Says(t, diagnostics, "Image not available", parts...)
		if said := Texts(diagnostics); strings.Contains(said, "hush") || !strings.Contains(said, "Nothing was changed") {
			t.Errorf("got\n%s", said)
		}
	}
}

func TestPlanNamesTheReleaseWithContainerImages(t *testing.T) {
	t.Parallel()
	w := NewWorld(t)
	Says(t, w.App().Plan(Counted(1, Values{"image": "docker:nginx:1.28"})).Diagnostics, "Change refused", "Incus 6.3 or later", "7.0")
}

func TestVRRPRequiresASystemImage(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	config := floating("192.0.2.9", 24)
	config["image"] = "work:web:1"
	Says(t, w.App().Plan(config).Diagnostics, "Change refused", "endpoint.vrrp", "system image")
}

func TestPlanWarnsAboutImageWithoutVersionTag(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	for image, warned := range map[string]bool{"work:web": true, "work:web:latest": true, "work:web:1": false, "work:web:latest@sha256:" + strings.Repeat("a", 64): false} {
		said := Texts(w.App().Plan(Counted(1, Values{"image": image})).Diagnostics)
		if strings.Contains(said, "has no version tag") != warned {
			t.Errorf("%s: the plan says %q", image, said)
		}
	}
}
