//go:build lab

package acceptance_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// privateRegistry returns the provider block with a registry that requires a login.
func (s *stage) privateRegistry(password string) string {
	return strings.Replace(s.provider(), "  project", fmt.Sprintf("  image_remotes = {\n"+
		"    private = { server = \"https://127.0.0.1:5001\", protocol = \"oci\", username = \"ci\", password = %q, send_login = true }\n"+
		"    closed  = { server = \"https://127.0.0.1:1\", protocol = \"oci\" }\n  }\n  project", password), 1)
}

// busybox returns an App that writes its user ID and working directory to /tmp/user, and serves the files in /tmp.
func busybox(image string) string {
	return fmt.Sprintf(`
resource "homelabops_app" "files" {
  name        = "files"
  type        = "generic-stateless"
  image       = %q
  replicas    = 1
  command     = ["sh", "-c", "id -u >/tmp/user; pwd >>/tmp/user; exec httpd -f -p 8080 -h /tmp"]
  user        = "1000:1000"
  working_dir = "/srv"
  stop_signal = "SIGINT"
  init        = true # httpd has no signal handler
  health      = { http = { port = 8080, path = "/user" }, interval = "500ms" }
  rollout     = { min_healthy_time = "1s", settle_time = "1s" }
}
`, image)
}

// TestOfficialImageErrors checks the errors for images that the server can't get.
func TestOfficialImageErrors(t *testing.T) {
	s := newStage(t)
	s.Image(t, "web/1.0.0")
	run := s.cli()
	for _, one := range []struct{ name, image, password, words string }{
		{"no such tag", "docker:busybox:9.9", "lab", "https://docker.io has no such image"},
		{"no such image", "docker:nosuch:1", "lab", "https://docker.io has no such image"},
		{"wrong password", "private:library/busybox:1.37", "wrong-password", "https://127.0.0.1:5001 denies access"},
		{"unreachable registry", "closed:busybox:1.37", "lab", "can't connect to https://127.0.0.1:1"},
		{"other architecture", "docker:s390x/busybox:1.37", "lab", "for s390x"},
		{"system image", "web/1.0.0", "lab", "require a container image"},
	} {
		began := time.Now()
		text := run.fails(s.privateRegistry(one.password) + busybox(one.image))
		took := time.Since(began)
		if !words(one.words).MatchString(text) || (one.image != "web/1.0.0" && !strings.Contains(text, "Image not available")) {
			t.Errorf("%s: after %s, the error does not contain %q:\n%s", one.name, took, one.words, text)
		}
		if strings.Contains(text, "wrong-password") {
			t.Errorf("%s: the error contains the password", one.name)
		}
		t.Logf("official: %s: %.1f s", one.name, took.Seconds())
	}
}

// TestOfficialImageOfOtherProject uses a certificate that is restricted to a project, and an image that another project also has.
func TestOfficialImageOfOtherProject(t *testing.T) {
	s := newStage(t)
	other := s.Project(t)
	s.ownImages(s.project)
	s.ownImages(other)
	s.onServer("query", "--wait", "-X", "POST", "/1.0/images?project="+other, "-d",
		`{"source": {"type": "image", "mode": "pull", "server": "https://docker.io", "protocol": "oci", "alias": "library/busybox:1.37"}}`)
	run := s.cli()
	run.write(s.confined(s.Confined(t, s.project)) + busybox("docker:busybox:1.37"))
	// All downloads of about one apply in 60 fail by chance: see incus.ErrImageHidden. The error says to apply again, and that must be enough.
	out, err := run.w.Apply(t.Context())
	for again := 0; again < 2 && out.Code != 0; again++ {
		says(t, run.expect(1, out, err), "incus image copy <fingerprint> local: --project <other project> --target-project "+s.project)
		out, err = run.w.Apply(t.Context())
	}
	run.expect(0, out, err)
	run.destroy()

	// With the copy that the error suggests to an administrator, the first apply succeeds.
	s.deleteImages(s.project)
	s.onServer("image", "copy", s.imagesOf(other)[0], "local:", "--project", other, "--target-project", s.project)
	run.apply("")
	run.destroy()
}

// ownImages separates the images of an empty project from those of other tests. Incus keeps only the name of an image's first download.
func (s *stage) ownImages(project string) {
	s.t.Helper()
	s.onServer("project", "set", project, "features.images=true")
	s.t.Cleanup(func() { s.deleteImages(project) })
}

// imagesOf returns the fingerprints of a project's images.
func (s *stage) imagesOf(project string) []string {
	s.t.Helper()
	return strings.Fields(s.onServer("image", "list", "--project", project, "--format", "csv", "--columns", "F"))
}

func (s *stage) deleteImages(project string) {
	s.t.Helper()
	for _, image := range s.imagesOf(project) {
		s.onServer("image", "delete", image, "--project", project)
	}
}
