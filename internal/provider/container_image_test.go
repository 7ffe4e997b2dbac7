package provider_test

import (
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus/incustest"
)

// newRegistry returns a world whose server supports container images, with the image work:web:1 in a private registry.
func newRegistry(t *testing.T) *world {
	t.Helper()
	w := newWorldUnconfigured(t, incustest.WithExtensions("instance_oci"))
	w.configure(values{"image_remotes": values{"work": values{"server": "https://registry.example.net", "protocol": "oci", "username": "ci", "password": "hush!"}}})
	w.incus.AddRemoteImage("https://registry.example.net", "oci", "web:1", "1")
	return w
}

func TestContainerSettingsReachTheInstance(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	for kind, r := range map[string]*testResource{"web-g0": w.app(), "nas": w.machine()} {
		config := values{
			"image": "work:web:1", "command": []any{"/bin/web", "--title", "My web"}, "user": "1000:2000", "working_dir": "/srv", "stop_signal": "SIGINT",
			"config": values{"oci.dns.nameservers": "192.0.2.53"},
		}
		if kind == "nas" {
			config = nas(probed, config)
		} else {
			config = counted(1, config)
		}
		r.mustApply(config)
		i, ok := w.incus.Instance(kind)
		if !ok {
			t.Fatalf("%s does not exist; the server has %v", kind, w.incus.Names())
		}
		for key, want := range map[string]string{
			"oci.entrypoint": "/bin/web --title 'My web'", "oci.uid": "1000", "oci.gid": "2000", "oci.cwd": "/srv",
			"raw.lxc": "lxc.signal.halt = SIGINT\nlxc.execute.cmd =\nlxc.init.cmd = \"/.launcher\"\n" +
				"lxc.init.uid = 0\nlxc.init.gid = 0\nlxc.init.cwd = /",
			"oci.dns.nameservers": "192.0.2.53",
		} {
			if i.Config[key] != want {
				t.Errorf("%s has %s = %q, want %q", kind, key, i.Config[key], want)
			}
		}
		r.mustBeSettled(config)
	}
}

func TestContainerSettingsRequireAContainerImage(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	says(t, w.app().apply(counted(1, values{"command": []any{"/bin/web"}})), "Change refused", "require a container image", `"web/1.0.0" is a system image`)
	w.has()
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
		w.incus.RefuseRemote("https://registry.example.net", "oci", "web:2", answer)
		diagnostics := w.app().apply(counted(1, values{"image": "work:web:2"}))
		says(t, diagnostics, "Image not available", parts...)
		if said := texts(diagnostics); strings.Contains(said, "hush") || !strings.Contains(said, "Nothing was changed") {
			t.Errorf("got\n%s", said)
		}
	}
}

func TestPlanNamesTheReleaseWithContainerImages(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	says(t, w.app().plan(counted(1, values{"image": "docker:nginx:1.28"})).diagnostics, "Change refused", "Incus 6.3 or later", "7.0")
}

func TestVRRPRequiresASystemImage(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	config := floating("192.0.2.9", 24)
	config["image"] = "work:web:1"
	says(t, w.app().plan(config).diagnostics, "Change refused", "endpoint.vrrp", "system image")
}

func TestPlanWarnsAboutImageWithoutVersionTag(t *testing.T) {
	t.Parallel()
	w := newRegistry(t)
	for image, warned := range map[string]bool{"work:web": true, "work:web:latest": true, "work:web:1": false, "work:web:latest@sha256:" + strings.Repeat("a", 64): false} {
		said := texts(w.app().plan(counted(1, values{"image": image})).diagnostics)
		if strings.Contains(said, "has no version tag") != warned {
			t.Errorf("%s: the plan says %q", image, said)
		}
	}
}
