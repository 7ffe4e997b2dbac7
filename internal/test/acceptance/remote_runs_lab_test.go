//go:build lab

package acceptance_test

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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
	run.refuses(config(""), "add send_login = false")
	run.write(config(`username = "ci", password = var.password, send_login = false`))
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
