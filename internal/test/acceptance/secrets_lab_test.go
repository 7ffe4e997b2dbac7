//go:build lab

package acceptance_test

import (
	"archive/zip"
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

// secretive is a configuration with known credentials, so that the tests can search for leaks. All of them are in canaries.
type secretive struct {
	*configuration
	canaries
	outputs map[string][]byte // output of the CLI, by step
	events  func() []byte     // ends the monitor and returns its output
}

func newSecretive(t *testing.T, images ...string) *secretive {
	t.Helper()
	s := newStage(t, images...)
	built, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	c := &secretive{configuration: s.configuration(built), canaries: canaries{}, outputs: map[string][]byte{}}
	client, token := s.Stranger(t)
	c.canaries["client key"], c.canaries["trust token"] = strings.Split(client.Key, "\n")[2], token[40:80]
	var secrets strings.Builder
	for _, name := range []string{"shared", "own", "next", "proxy", "superuser", "replication", "restapi", "oidc"} {
		c.canaries[name] = "canary" + name + "6f1d0b2e"
		fmt.Fprintf(&secrets, "  %s = %q\n", name, c.canaries[name])
	}
	c.w.Env = append(c.w.Env, "TF_LOG=TRACE", "TF_LOG_PROVIDER=TRACE", "TF_LOG_PATH="+filepath.Join(c.w.Dir, "trace.log"))
	// The secrets are in files, because the process list shows environment variables and arguments.
	for name, text := range map[string]string{
		variablesFile: fmt.Sprintf("client_key = %q\ntrust_token = %q\nsecrets = {\n%s}\n", client.Key, token, secrets.String()),
		"client.crt":  client.Certificate,
	} {
		c.must(os.WriteFile(filepath.Join(c.w.Dir, name), []byte(text), 0o600))
	}
	c.events = c.monitor()
	return c
}

// variablesFile has the secrets. Only its owner can read it.
const variablesFile = "secrets.auto.tfvars"

// monitor records the server's log, operations and lifecycle events.
func (c *secretive) monitor() func() []byte {
	ctx, end := context.WithCancel(context.Background())
	var output bytes.Buffer
	cmd := exec.CommandContext(ctx, "incus", "--force-local", "monitor", "--all-projects", "--format", "json")
	cmd.Env = append(os.Environ(), "INCUS_DIR="+filepath.Dir(c.Socket()), "INCUS_CONF="+c.t.TempDir())
	cmd.Stdout = &output
	c.must(cmd.Start())
	ended := func() []byte { end(); _ = cmd.Wait(); return output.Bytes() }
	c.t.Cleanup(func() { ended() })
	return ended
}

// write writes the configuration with the image of the App web, the version of its secrets, and a setting of PostgreSQL.
func (c *secretive) write(web string, version int, postgres string) {
	shared, deadline := "shared", "60s"
	if version > 1 {
		shared = "next"
	}
	if strings.HasSuffix(web, "bad") {
		deadline = "5s"
	}
	c.must(c.w.Write("main.tf", fmt.Sprintf(`
terraform {
  required_providers {
    homelabops = { source = "homelabops/homelabops" }
  }
}

variable "client_key" {
  type      = string
  ephemeral = true
}

variable "trust_token" {
  type      = string
  ephemeral = true
}

variable "secrets" {
  type      = map(string)
  ephemeral = true
}

provider "homelabops" {
  address            = %q
  project            = %q
  server_certificate = %q
  client_certificate = "client.crt"
  client_key         = var.client_key
  trust_token        = var.trust_token
  oidc_token         = var.secrets.oidc
}

resource "homelabops_app" "web" {
  name               = "web"
  type               = "generic-stateless"
  image              = %q
  replicas           = 2
  environment        = { LOG = "info" }
  secrets_wo         = { token = var.secrets.%s, "1/token" = var.secrets.own }
  secrets_wo_version = %d
  health             = { exec = { command = ["sh", "-c", "test -s /etc/homelab-ops/secrets/token && sleep 1 && wget -q -O /dev/null http://127.0.0.1:8080/"] }, interval = "500ms" } # sleeps so that scans of the processes see it
  rollout            = { min_healthy_time = "1s", healthy_deadline = %q, settle_time = "1s", drain_timeout = "2s", max_parallel = 2 }
}

resource "homelabops_app" "proxy" {
  name               = "proxy"
  type               = "haproxy"
  image              = "haproxy/bookworm"
  replicas           = 1
  upstreams          = { web = { app = homelabops_app.web.id } }
  params             = { frontends = [{ name = "web", port = 80, upstream = "web", upstream_port = 8080 }] }
  secrets_wo         = { "tls.key" = var.secrets.proxy }
  secrets_wo_version = 1
  rollout            = { min_healthy_time = "1s", settle_time = "1s" }
}

resource "homelabops_app" "dcs" {
  name     = "dcs"
  type     = "etcd"
  image    = "etcd/bookworm"
  replicas = 1
  rollout  = { min_healthy_time = "1s", settle_time = "1s" }
}

resource "homelabops_app" "db" {
  name               = "db"
  type               = "postgres"
  image              = "postgres/bookworm"
  version            = "15.18"
  replicas           = 1
  upstreams          = { dcs = { app = homelabops_app.dcs.id } }
  volumes            = { data = { path = "/var/lib/postgresql/data", size = "1GiB", retain = false } }
  params             = { bin_dir = "/usr/lib/postgresql/15/bin", loop_wait = "1s", postgresql = { %s } }
  secrets_wo         = { superuser = var.secrets.superuser, replication = var.secrets.replication, restapi = var.secrets.restapi }
  secrets_wo_version = 1
  rollout            = { min_healthy_time = "1s", healthy_deadline = "60s", settle_time = "1s", allow_downtime = true }
}
`, c.Address(), c.project, c.ServerCertificatePath(), web, shared, version, deadline, postgres)))
}

// apply saves a plan and applies it. If wants is not empty, the apply must fail with an error that contains these texts.
func (c *secretive) apply(what string, wants ...string) {
	c.t.Helper()
	for _, step := range []struct {
		name      string
		arguments []string
	}{
		{"plan", []string{"plan", "-input=false", "-no-color", "-out=saved-" + what}},
		{"show", []string{"show", "-json", "saved-" + what}},
		{"apply", []string{"apply", "-input=false", "-no-color", "saved-" + what}},
	} {
		out, err := c.w.Run(c.t.Context(), step.arguments...)
		c.must(err)
		c.outputs[step.name+" of "+what] = []byte(out.Text)
		failed := out.Code != 0
		if failed != (step.name == "apply" && len(wants) > 0) {
			c.t.Fatalf("%s of %s: exit code %d\n%s", step.name, what, out.Code, out.Text)
		}
		for _, want := range wants {
			if step.name == "apply" && !words(want).MatchString(out.Text) {
				c.t.Errorf("%s of %s does not say %q:\n%s", step.name, what, want, out.Text)
			}
		}
		if step.name == "apply" {
			c.t.Logf("%s: %.1f s", what, out.Took.Seconds())
		}
	}
	c.outputs["the server's objects after "+what] = c.objects()
}

// objects returns everything that the server shows about the project.
func (c *secretive) objects() []byte {
	c.t.Helper()
	var all strings.Builder
	for _, path := range []string{"instances", "profiles", "operations", "images", "storage-pools/" + c.Pool() + "/volumes", "networks/" + c.Network() + "/forwards", "certificates", "warnings"} {
		for _, project := range []string{c.project, lease.DefaultProject} {
			out, err := c.Incus(c.t.Context(), "query", "/1.0/"+path+"?recursion=2&project="+project)
			c.must(err)
			all.WriteString(out)
		}
	}
	return []byte(all.String())
}

// instanceFiles checks that only the expected files of an instance contain canaries, and that only their owner can read them.
func (c *secretive) instanceFiles(instance string, wants map[string][]string) {
	c.t.Helper()
	// Escape the canaries, so that watchProcesses doesn't find them in this command line. Uploading them with `incus file` would sometimes
	// fail, see retry.FileServerDelay.
	var patterns strings.Builder
	for _, canary := range c.canaries {
		for _, b := range []byte(canary + "\n") {
			fmt.Fprintf(&patterns, `\%03o`, b)
		}
	}
	c.incus("exec", instance, "--", "sh", "-c", "printf '"+patterns.String()+"' >/tmp/patterns")
	found, err := c.Incus(c.t.Context(), "exec", "--project", c.project, instance, "--", "sh", "-c",
		`find / \( -path /proc -o -path /sys -o -path /dev -o -path /tmp/patterns \) -prune -o -type f -exec grep -lF -f /tmp/patterns {} + 2>/dev/null | xargs -r stat -c '%a %u %n'`)
	c.must(err)
	c.incus("exec", instance, "--", "rm", "/tmp/patterns")
	for line := range strings.Lines(found) {
		owned, path, _ := strings.Cut(strings.TrimSpace(line), "/")
		path = "/" + path
		content, err := c.Incus(c.t.Context(), "exec", "--project", c.project, instance, "--", "cat", path)
		c.must(err)
		if got := c.in([]byte(content)); fmt.Sprint(got) != fmt.Sprint(wants[path]) {
			c.t.Errorf("%s%s (%s) contains %v, want %v", instance, path, owned, got, wants[path])
		}
		if !strings.HasPrefix(owned, "400 ") && !strings.HasPrefix(owned, "600 ") {
			c.t.Errorf("%s%s has mode and user %s, want mode 400 or 600", instance, path, owned)
		}
		delete(wants, path)
	}
	if len(wants) > 0 {
		c.t.Errorf("%s lacks the files %v; the files with canaries are\n%s", instance, wants, found)
	}
}

// checkDirectory fails the test if a file below root contains a canary (a test secret). It also searches inside saved plans, which are
// zip files. It skips files and directories with the given names.
func (c *secretive) checkDirectory(root string, except ...string) {
	c.t.Helper()
	c.must(filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err == nil && entry.IsDir() && slices.Contains(except, entry.Name()):
			return fs.SkipDir
		case err != nil || !entry.Type().IsRegular() || slices.Contains(except, entry.Name()):
			return nil // files may disappear during the search
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return nil
		}
		c.checkAbsent(path, content)
		archive, err := zip.NewReader(bytes.NewReader(content), int64(len(content)))
		if err != nil {
			return nil
		}
		for _, file := range archive.File {
			reader, err := file.Open()
			c.must(err)
			inside, err := io.ReadAll(reader)
			c.must(err)
			c.checkAbsent(path+"/"+file.Name, inside)
		}
		return nil
	}))
}

func (c *secretive) checkAbsent(where string, text []byte) {
	c.t.Helper()
	for _, name := range c.in(text) {
		at := max(0, bytes.Index(text, []byte(c.canaries[name])))
		c.t.Errorf("the secret %q is in %s: …%s…", name, where, text[max(0, at-200):min(len(text), at+100)])
	}
}

// TestLabSecretsAreOnlyInTheirFiles creates, updates and destroys Apps with secrets, including a failed update. It searches for the secrets in logs,
// the state, plans, processes and the data of the server.
func TestLabSecretsAreOnlyInTheirFiles(t *testing.T) {
	c := newSecretive(t, "web/1.0.0", "web/1.1.0", "web/2.0.0-bad", "haproxy/bookworm", "etcd/bookworm", "postgres/bookworm")
	watch := watchProcesses(t.Context(), c.canaries)
	c.write("web/1.0.0", 1, `work_mem = "5MB"`)
	c.apply("the creation")
	c.write("web/9.9.9", 1, `work_mem = "5MB"`)
	c.apply("a missing image", "Image not available")
	c.write("web/2.0.0-bad", 1, `work_mem = "nonsense"`)
	c.apply("a bad release", "Rolled back", "work_mem")
	c.write("web/1.1.0", 2, `work_mem = "6MB"`)
	c.apply("the upgrade")

	secret := func(name, canary string) map[string][]string {
		return map[string][]string{"/etc/homelab-ops/secrets/" + name: {canary}}
	}
	c.instanceFiles("web-0-g1", secret("token", "next"))
	c.instanceFiles("web-1-g1", secret("token", "own"))
	c.instanceFiles("proxy-g0", secret("tls.key", "proxy"))
	c.instanceFiles("dcs-g0", nil)
	c.instanceFiles("db", map[string][]string{"/etc/patroni/40-secrets.yml": {"replication", "restapi", "superuser"}})

	out, err := c.w.Destroy(t.Context())
	if err != nil || out.Code != 0 {
		t.Fatalf("destroy: %v\n%s", err, out.Text)
	}
	c.outputs["the destroy"] = []byte(out.Text)
	watch.stop(t, "terraform-provider-homelabops", "patroni", "sh\x00-c\x00test -s")
	c.outputs["the events of the server"] = c.events()
	for where, text := range c.outputs {
		if len(text) == 0 {
			t.Errorf("%s is empty", where)
		}
		c.checkAbsent(where, text)
	}
	c.checkDirectory(c.w.Dir, variablesFile)
	c.checkDirectory(c.Dir(), "storage-pools", "disks", "images") // data of the daemon, with its database and logs
}
