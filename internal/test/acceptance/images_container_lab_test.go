//go:build lab

package acceptance_test

import (
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// oneContainer returns an App named "it" with one replica and a short health gate.
func (s *stage) oneContainer(kind, image, arguments string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "it" {
  name     = "it"
  type     = %q
  image    = %q
  replicas = 1
  rollout  = { min_healthy_time = "0s", settle_time = "0s", healthy_deadline = "60s" }
  %s
}
`, kind, image, arguments)
}

// outputHas fails unless the output of the CLI contains all texts.
func outputHas(t *testing.T, output string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !words(text).MatchString(output) {
			t.Errorf("the output does not contain %q:\n%s", text, output)
		}
	}
}

// pullAsOldIncus makes an image available under an alias as Incus 7.0.1 would have downloaded it: with a tmpfs on each VOLUME.
func (s *stage) pullAsOldIncus(name, alias string, volumes ...string) {
	t, dir := s.t, s.t.TempDir()
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	var pull struct{ Metadata struct{ Fingerprint string } }
	must(json.Unmarshal([]byte(s.query("POST", "/1.0/images",
		`{"source": {"type": "image", "mode": "pull", "server": "https://docker.io", "protocol": "oci", "alias": "`+name+`"}}`)), &pull))
	metadata, rootfs := filepath.Join(dir, "metadata.tar.gz"), filepath.Join(dir, "rootfs.tar.gz")
	s.incus("image", "export", pull.Metadata.Fingerprint, filepath.Join(dir, "image"))
	must(os.Rename(filepath.Join(dir, "image"), metadata))
	must(os.Rename(filepath.Join(dir, "image.root"), rootfs))
	must(exec.CommandContext(t.Context(), "tar", "-C", dir, "-xf", metadata).Run())
	text, err := os.ReadFile(filepath.Join(dir, "config.json"))
	must(err)
	var spec map[string]any
	must(json.Unmarshal(text, &spec))
	for _, volume := range volumes {
		mount := map[string]any{"destination": volume, "type": "tmpfs", "source": "none", "options": []string{"rw", "nosuid", "nodev", "noexec", "relatime"}}
		spec["mounts"] = append(spec["mounts"].([]any), mount)
	}
	text, err = json.Marshal(spec)
	must(err)
	must(os.WriteFile(filepath.Join(dir, "config.json"), text, 0o600))
	must(exec.CommandContext(t.Context(), "tar", "-C", dir, "-czf", metadata, "config.json", "metadata.yaml").Run())
	s.incus("image", "import", metadata, rootfs, "type=oci", "--alias", alias)
}

// query sends a request to the API, and returns the result of its operation.
func (s *stage) query(method, path, body string) string {
	s.t.Helper()
	out, err := s.Incus(s.t.Context(), "query", "--wait", "-X", method, path+"?project="+s.project, "-d", body)
	if err != nil {
		s.t.Fatal(err)
	}
	return out
}

// TestOfficialHiddenMounts deploys images in which a volume or a file is hidden, or can't be mounted.
func TestOfficialHiddenMounts(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	s.pullAsOldIncus("traefik/whoami:v1.10.3", "no-shell/1.0.0", "/var/lib/app")
	s.pullAsOldIncus("library/mongo:8.0.14", "old-mongo/8.0.14", "/data/db", "/data/configdb")
	outputHas(t, run.fails(s.oneContainer("generic-stateful", "no-shell/1.0.0", `
  health  = { tcp = { port = 8080 } }
  volumes = { data = { path = "/var/lib/app/data" } }
  files   = { "/var/lib/app/app.conf" = { content = "mine" } }`)),
		`a tmpfs at /var/lib/app hides volume "data"`, `Add a volume with path = "/var/lib/app"`, "hides the file /var/lib/app/app.conf")

	mongo := func(image, arguments string) string {
		return s.oneContainer("generic-stateful", image, "health = { tcp = { port = 27017 } }\n"+arguments)
	}
	const one = `volumes = { data = { path = "/data" } }`
	run.apply(mongo("docker:mongo:8.0.14", one))
	outputHas(t, run.fails(mongo("old-mongo/8.0.14", one)), "Rolled back", `a tmpfs covers /data/db in volume "data"`, "covers /data/configdb")

	nested := mongo("old-mongo/8.0.14", `
  volumes = { data = { path = "/data" }, db = { path = "/data/db" } }
  files   = { "/var/run/app.conf" = { content = "mine" } }
  devices = {
    config = { type = "disk", source = "tmpfs:", path = "/data/configdb" }
    time   = { type = "disk", source = "/etc/passwd", path = "/etc/localtime", readonly = "true" }
  }`)
	outputHas(t, run.fails(nested), "/data/db would get the new, empty volume", "first move it out of the way")
	s.inside("it", "mkdir /data/old; mv /data/db/* /data/old")
	run.apply(nested) // /etc/localtime is a link in the image
	s.incus("exec", "it", "--", "sh", "-ec", "grep root /etc/localtime; grep mine /var/run/app.conf")
	run.destroy()
}

// TestOfficialInitThatRebootsOnInterrupt stops an image with s6-overlay. It also sets raw.lxc in a profile and in config.
func TestOfficialInitThatRebootsOnInterrupt(t *testing.T) {
	s := newStage(t)
	run := s.cli()
	s.incus("profile", "set", "default", "raw.lxc=lxc.environment = FROM_PROFILE=1")
	run.apply(s.provider() + `
resource "homelabops_app" "it" {
  for_each    = { plain = null, term = "SIGTERM" }
  name        = each.key
  stop_signal = each.value
  type        = "generic-stateful"
  image       = "docker:linuxserver/heimdall:2.7.4"
  replicas    = 1
  health      = { tcp = { port = 80 } }
  volumes     = { config = { path = "/config" } }
  config      = { "raw.lxc" = "lxc.environment = FROM_CONFIG=1" }
  rollout     = { min_healthy_time = "0s", settle_time = "0s" }
}`)
	run.settled()
	s.incus("exec", "term", "--", "sh", "-ec", "grep FROM_PROFILE /proc/1/environ; grep FROM_CONFIG /proc/1/environ")
	shutdowns := func(app string) string {
		out, _ := s.Incus(t.Context(), "storage", "volume", "file", "pull", "--project", s.project, s.Pool(), app+"-0-config/shutdowns", "-")
		return out
	}
	for _, name := range []string{"plain", "term"} {
		s.incus("stop", name, "--timeout", "60")
		if got := shutdowns(name); got != "halt\n" {
			t.Errorf("the init of %s did %q, want a halt", name, got)
		}
	}
	run.destroy()
}

// busyboxDigest returns the digest of library/busybox:1.37 in the lab's registries.
func busyboxDigest(t *testing.T) string {
	t.Helper()
	digest, err := os.Readlink(filepath.Join(officialDirectories()["library/busybox:1.37"], image.ManifestFile))
	if err != nil {
		t.Fatal(err)
	}
	return digest
}

// officialDirectories returns the directories of the lab's container images, by name and tag.
func officialDirectories() map[string]string {
	images := map[string]string{}
	for _, recipe := range image.Officials() {
		images[recipe.Official.Repository+":"+recipe.Official.Tag] = image.Builder{}.Directory(recipe)
	}
	return images
}

// launchBusybox starts the container "it" without the provider.
func (s *stage) launchBusybox() {
	s.t.Helper()
	s.query("POST", "/1.0/instances", `{"name": "it", "start": true,
		"source": {"type": "image", "mode": "pull", "server": "https://docker.io", "protocol": "oci", "alias": "library/busybox:1.37"},
		"config": {"oci.entrypoint": "sh -c 'exec sleep 1d'", "oci.uid": "1000"}}`)
}

// busyboxProcess are the arguments that match launchBusybox.
const busyboxProcess = `command = ["sh", "-c", "exec sleep 1d"]` + "\n" + `user = "1000"`

// importBusybox returns a configuration that imports the container of launchBusybox.
func (s *stage) importBusybox(suffix, arguments string) string {
	return s.provider() + `
import {
  to = homelabops_instance.it
  id = "it"
}
resource "homelabops_instance" "it" {
  name  = "it"
  image = "docker:library/busybox:1.37` + suffix + `"
  ` + arguments + "\n}\n"
}

// TestOfficialImportOfAContainer imports the command and the user of a container, but not the working directory that it has from its image.
func TestOfficialImportOfAContainer(t *testing.T) {
	s := newStage(t)
	s.ownImages(s.project)
	s.launchBusybox()
	run := s.cli()
	outputHas(t, run.fails(s.importBusybox("", "")), `command (instance: ["sh" "-c" "exec sleep 1d"], configuration: not set), user (instance: "1000"`)
	run.apply(s.importBusybox("", busyboxProcess))

	// An import leaves version null for -generate-config-out.
	out, err := run.w.Apply(t.Context(), "-refresh-only")
	changed := regexp.MustCompile(`(?m)^ +[-+~] \w+ += .*`).FindAllString(run.expect(0, out, err), -1)
	if len(changed) != 1 || !strings.Contains(changed[0], "+ version") {
		t.Errorf("the first refresh changes %q", changed)
	}

	run.settled()
	run.destroy()
}

// TestOfficialImportNeedsTheDigestOfAnImageWithoutATag covers a project that got the image by its digest, as the provider downloads it.
func TestOfficialImportNeedsTheDigestOfAnImageWithoutATag(t *testing.T) {
	s := newStage(t)
	s.ownImages(s.project)
	digest := "@" + busyboxDigest(t)
	s.query("POST", "/1.0/images",
		`{"source": {"type": "image", "mode": "pull", "server": "https://docker.io", "protocol": "oci", "alias": "library/busybox`+digest+`"}}`)
	s.launchBusybox()
	run := s.cli()
	outputHas(t, run.fails(s.importBusybox("", busyboxProcess)), "image (instance: docker:library/busybox"+digest)
	run.apply(s.importBusybox(digest, busyboxProcess))
	run.settled()
	run.destroy()
}

// serveRegistry starts a registry with plain HTTP, and returns its address.
func (s *stage) serveRegistry(username, password string) string {
	t := s.t
	t.Helper()
	server := httptest.NewServer(registry.Registry{Images: officialDirectories(), Username: username, Password: password})
	t.Cleanup(server.Close)
	address := server.Listener.Addr().String()
	insecure := filepath.Join("/etc/containers/registries.conf.d", strings.ReplaceAll(address, ":", "-")+".conf") // private to tools/incus7
	if err := os.WriteFile(insecure, fmt.Appendf(nil, "[[registry]]\nlocation = %q\ninsecure = true\n", address), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Remove(insecure) })
	return address
}
