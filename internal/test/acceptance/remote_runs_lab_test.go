//go:build lab

package acceptance_test

import (
	"archive/zip"
	"encoding/pem"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// TestOfficialRemoteRun follows the guide for Terraform Cloud, with a trust token, and with a registry to which the server has logged in.
func TestOfficialRemoteRun(t *testing.T) {
	s := newStage(t)
	s.ownImages(s.project)
	const password = "canary-of-the-registry"
	host := s.logInOnServer(password)
	client, token := s.Stranger(t)
	secrets := canaries{"key": strings.Split(client.Key, "\n")[2], "token": token[40:80], "password": password}

	recipe, run := s.tutorial("templates/guides/remote-runs.md")
	run.w.Env = append(run.w.Env, "HOMELABOPS_ADDRESS="+s.Address(), "HOMELABOPS_TRUST_TOKEN="+token,
		"TF_VAR_incus_certificate="+client.Certificate, "TF_VAR_incus_key="+client.Key, "TF_VAR_password="+password)
	run.file("shop/compose.yaml", fmt.Sprintf(`services: {web: {image: "%s/example/service:1", restart: always}}`, host))
	config := func(login string) string {
		const block = `provider "homelabops" {`
		remotes := fmt.Sprintf("\nimage_remotes = { work = { server = %q, protocol = \"oci\", %s } }", "http://"+host, login)
		return required + strings.Replace(recipe, block, block+remotes, 1) + stack("shop") + `variable "password" { ephemeral = true }`
	}

	run.refuses(required+stack("shop"), "The token was not used")
	run.refuses(config(""), "set `username` and `password`")
	run.write(config(`username = "ci", password = var.password`))
	out, err := run.w.Plan(t.Context(), "-out=saved")
	run.expect(2, out, err)
	out, err = run.w.Apply(t.Context(), "saved")
	run.expect(0, out, err)
	run.settled()

	state, err := run.w.Run(t.Context(), "state", "pull")
	for name, text := range map[string]string{
		"the state":          run.expect(0, state, err),
		"the saved plan":     unzipped(t, filepath.Join(run.w.Dir, "saved")),
		"the server's image": s.incus("image", "list", "--format", "json"),
	} {
		if found := secrets.in([]byte(text)); found != nil {
			t.Errorf("%s has the secrets %q", name, found)
		}
	}
	run.destroy()
}

// logInOnServer starts a registry, logs in as the guide says, and returns the registry's host.
func (s *stage) logInOnServer(password string) string {
	t := s.t
	t.Helper()
	if os.Getenv("HOMELABOPS_LAB_ISOLATED") == "" {
		t.Fatal("the login needs the private file system of tools/incus7")
	}

	host := s.serveRegistry("ci", password)
	login := exec.CommandContext(t.Context(), "skopeo", "login", "--authfile", "/root/.config/containers/auth.json",
		"--tls-verify=false", "--username", "ci", "--password-stdin", host)
	login.Stdin = strings.NewReader(password)
	if out, err := login.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return host
}

// unzipped returns the content of all files in an archive.
func unzipped(t *testing.T, name string) string {
	t.Helper()
	archive, err := zip.OpenReader(name)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = archive.Close() }()

	var all []byte
	for _, file := range archive.File {
		content, err := fs.ReadFile(archive, file.Name)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, content...)
	}
	return string(all)
}

// TestOfficialRunInFreshFolders imitates a remote run. The plan and the apply each get a copy of the upload, in another folder and with an empty
// home, and reach Incus only over HTTPS.
func TestOfficialRunInFreshFolders(t *testing.T) {
	t.Parallel()
	s := privateStage(t)
	run := s.cli()
	run.write(required + stack("shop"))
	run.file("shop/conf/motd", "hello")
	run.file("shop/compose.yaml", `services: {web: {image: "example/service:1", restart: always, volumes: [./conf:/conf:ro]}}`)

	built, err := builtProvider()
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []string{"0.0.1", "0.0.2"} {
		release := t.TempDir() + "/terraform-provider-homelabops_v" + version
		mustShell(t, fmt.Sprintf("ln -s %s/terraform-provider-homelabops %s; CONFIGURATION=%s RUNNER_CLI=%s ../../../tools/install %[2]s",
			built.Dir, release, run.w.Dir, filepath.Base(run.w.CLI)))
	}
	if copies := strings.Fields(mustShell(t, "find "+run.w.Dir+"/terraform.d -type f")); len(copies) != 1 {
		t.Errorf("want one copy of the provider in the upload, got %q", copies)
	}

	kept := t.TempDir() // what the service keeps between the phases
	phase := func(script string) string {
		t.Helper()
		command := exec.CommandContext(t.Context(), "bash", "-ec", fmt.Sprintf(
			"cp -R %[1]s/. %[2]s/. .; $TERRAFORM init -input=false >/dev/null; %[3]s; "+
				"cp .terraform.lock.hcl %[2]s; [ ! -e terraform.tfstate ] || cp terraform.tfstate %[2]s",
			run.w.Dir, kept, script))
		command.Dir = t.TempDir()
		command.Env = append(s.overHTTPS(), "HOME="+t.TempDir(), "PATH=/usr/bin:/bin", "TERRAFORM="+run.w.CLI, "TF_CLI_ARGS=-no-color", "CHECKPOINT_DISABLE=1")
		command.Env = append(command.Env, "SSL_CERT_FILE="+os.Getenv("SSL_CERT_FILE")) // for the lab's registry
		out, err := command.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", script, err, out)
		}
		return string(out)
	}

	for _, text := range []string{"hello", "goodbye"} {
		run.file("shop/conf/motd", text)
		phase("$TERRAFORM plan -out=" + kept + "/saved")
		says(t, phase("$TERRAFORM apply saved"), "Apply complete")
		s.prints("shop-web", "cat /conf/motd", text)
	}
	phase("$TERRAFORM plan -detailed-exitcode")
}

// TestOfficialCommandTellsRemoteFromLocalWorkspaces gives the real CLI a stand-in for the few requests with which it reads a workspace.
func TestOfficialCommandTellsRemoteFromLocalWorkspaces(t *testing.T) {
	s := newStage(t)
	var (
		mode atomic.Value
		runs atomic.Int64
	)
	service := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("TFP-API-Version", "2.6")
		switch path := r.URL.Path; {
		case path == "/.well-known/terraform.json":
			fmt.Fprint(w, `{"tfe.v2": "/api/v2/"}`)
		case strings.HasSuffix(path, "/ping"):
		case strings.HasSuffix(path, "/entitlement-set"):
			fmt.Fprint(w, `{"data": {"id": "org-1", "type": "entitlement-sets", "attributes": {"operations": true}}}`)
		case strings.HasSuffix(path, "/workspaces/home"), strings.Contains(path, "/workspaces/ws-1/actions/"):
			fmt.Fprintf(w, `{"data": {"id": "ws-1", "type": "workspaces", "attributes": {"name": "home", "execution-mode": %q,
				"terraform-version": "latest", "permissions": {"can-queue-run": true, "can-update": true}}}}`, mode.Load())
		default:
			if r.Method == http.MethodPost {
				runs.Add(1)
			}
			http.NotFound(w, r)
		}
	}))
	defer service.Close()

	run := s.cli()
	run.file("authority.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: service.Certificate().Raw})))
	run.write(fmt.Sprintf(`resource "terraform_data" "note" {}
	terraform {
	  cloud {
	    hostname     = %q
	    organization = "home"
	    token        = "none"
	    workspaces { name = "home" }
	  }
	}`, service.Listener.Addr()))
	run.w.Env = append(run.w.Env, "SSL_CERT_FILE="+run.w.Dir+"/authority.pem")

	mode.Store("local")
	u := s.shellIn(run)
	u.types(0, "homelabops plan", "1 to create")

	mode.Store("remote")
	u.types(1, "homelabops nightly", "the workspace runs remotely")
	u.isRefused("homelabops plan --json", "no short form")
	if runs.Load() > 0 {
		t.Error("a remote run was started")
	}
}
