//go:build lab

package acceptance_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// vaultAndCache returns two Apps without health. The volume "local" covers the program of its image, so the App runs only if that volume is
// filled before its file is written.
func (s *stage) vaultAndCache(tag, content, files string) string {
	return s.provider() + fmt.Sprintf(`
resource "homelabops_app" "vault" {
  name        = "vault"
  type        = "generic-stateful"
  image       = "docker:vaultwarden/server:%[1]s"
  replicas    = 1
  environment = { DOMAIN = "https://vault.example.net" }
  volumes     = { data = { path = "/data" }, local = { path = "/usr/local" } }
  rollout     = { min_healthy_time = "0s", settle_time = "0s", healthy_deadline = "20s" }
  files = {
    "/data/keys/key"  = { content_base64 = %[2]q, uid = 1000, gid = 2000, mode = "0640" }
    "/usr/local/note" = { content = "note" }
    %[3]s
  }
}
resource "homelabops_app" "cache" {
  name        = "cache"
  type        = "generic-stateless"
  image       = "docker:library/busybox:1.37"
  replicas    = 1
  stable_name = true
  command     = ["sh", "-c", "trap exit INT TERM; echo %[1]s >/tmp/index.html; httpd -f -h /tmp & wait"]
  upstreams   = { vault = { app = homelabops_app.vault.id } }
  rollout     = { min_healthy_time = "1s", settle_time = "0s" }
}
`, tag, base64.StdEncoding.EncodeToString([]byte(content)), files)
}

// TestOfficialImageHealthVolumeFilesAndStableName updates an App with files in its volumes, and an App with a stable name.
func TestOfficialImageHealthVolumeFilesAndStableName(t *testing.T) {
	h := newHome(t, "self-hosted/vaultwarden")
	h.must(h.cli.w.Write("override.tf", ""))
	holds := func(want string) {
		t.Helper()
		got := h.shows("vault", "stat -c '%u:%g %a' /data/keys /data/keys/key; base64 /data/keys/key; cat /usr/local/note; ls -A /data/keys")
		if want = "0:0 755\n1000:2000 640\n" + base64.StdEncoding.EncodeToString([]byte(want)) + "\nnotekey"; got != want {
			t.Errorf("the volumes have %q, want %q", got, want)
		}
	}
	cache := func(want string) (address string) {
		t.Helper()
		if got := h.shows("vault", "for n in $(seq 10); do page=$(wget -qO- http://cache 2>&1) && break; sleep 1; done; echo $page"); got != want {
			t.Errorf("http://cache returns %q, want %q", got, want)
		}
		return h.incus("list", "cache", "--format", "csv", "--columns", "n4")
	}
	h.cli.write(h.vaultAndCache("1.37.5", "\x00\xff first", ""))
	out, err := h.cli.w.Apply(t.Context())
	warns(t, h.cli.expect(0, out, err), `No health check (App "cache")`)
	holds("\x00\xff first")
	address := cache("1.37.5")

	outputHas(t, h.cli.fails(h.vaultAndCache("1.37.5", "rolled back", `"/healthcheck.sh" = { content = "#!/bin/sh\nexit 7", mode = "0755" }`)),
		"Error: Rolled back", "exit code 7", "This check comes from the image")
	holds("\x00\xff first")

	h.cli.apply(h.vaultAndCache("1.37.6", "\x80 second", ""))
	holds("\x80 second")
	if now := cache("1.37.6"); now != address {
		t.Errorf("the address changed from %s to %s", address, now)
	}
	h.cli.settled()
	h.cli.destroy()
}

// TestOfficialVolumeFileIsNotLostAfterARestore writes and reads while the file server from before the restore still runs.
func TestOfficialVolumeFileIsNotLostAfterARestore(t *testing.T) {
	s := newStage(t)
	client, err := incus.New(incus.Config{Address: "unix://" + s.Socket(), Project: s.project})
	if err != nil {
		t.Fatal(err)
	}
	write := func(content string) error {
		return client.WriteStoragePoolVolumeFiles(t.Context(), s.Pool(), "data", []incus.VolumeFile{{Path: "/conf/file", Content: content, Mode: 0o644}})
	}
	volume := func(arguments ...string) string {
		return s.incus(append([]string{"storage", "volume"}, arguments...)...)
	}
	volume("create", s.Pool(), "data")
	if err := write("first"); err != nil {
		t.Fatal(err)
	}
	volume("snapshot", "create", s.Pool(), "data", "before")
	volume("snapshot", "restore", s.Pool(), "data", "before")
	want := "second"
	if err := write(want); errors.Is(err, incus.ErrBusy) {
		want = "first"
	} else if err != nil {
		t.Fatal(err)
	}
	volume("copy", s.Pool()+"/data", s.Pool()+"/copy")
	if got := strings.TrimSpace(volume("file", "pull", s.Pool(), "copy/conf/file", "-")); got != want {
		t.Errorf("the volume has %q, want %q", got, want)
	}
	t.Logf("the volume has the %s file", want)

	// A plan right after a rollback must not take the volume for empty.
	found, err := client.FindAnyFile(t.Context(), incus.FileTree{Pool: s.Pool(), Volume: "data"}, "/conf", func(string) bool { return true })
	if found != "/conf/file" || err != nil {
		t.Errorf("a search in the restored volume finds %q, %v", found, err)
	}
}
