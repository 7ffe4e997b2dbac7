//go:build lab

package acceptance_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// fromPage returns the first code block of a language below a heading. With an empty heading, it searches the whole page.
func fromPage(t *testing.T, page, heading, language string) string {
	t.Helper()
	text, err := os.ReadFile("../../../" + page)
	block := regexp.MustCompile("(?s)# " + regexp.QuoteMeta(heading) + ".*?```" + language + "\n(.*?)```").FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no %s below %q: %v", page, language, heading, err)
	}
	return string(block[1])
}

// learner types the commands of the manual in a folder with the README's two files. With -record, it saves what it has seen for internal/test/docs.
type learner struct {
	*stage
	cli        *cli
	transcript strings.Builder
	ofTheLab   []string // pairs of a name in the lab and that on a reader's server
}

func newLearner(t *testing.T, transcript string) *learner {
	t.Helper()
	r := &learner{stage: newStage(t)}
	config, run := r.tutorial("README.md")
	r.cli = run
	run.w.Env = append(run.w.Env, plainTerraform, "TF_CLI_ARGS=-no-color", "CLI="+run.w.CLI,
		"INCUS_DIR="+r.Server().Dir, "INCUS_CONF="+r.Server().CLI, "INCUS_PROJECT="+r.project)
	run.write(config)
	run.file("compose.yaml", fromPage(t, "README.md", "", "yaml"))
	r.ofTheLab = []string{r.project, "default", `"` + r.Pool() + `"`, `"default"`, " " + r.Pool() + " ", " default ", run.w.Dir, "/srv/homelab"}
	t.Cleanup(func() {
		if !*record || t.Failed() || transcript == "" {
			return
		}
		text := strings.NewReplacer(r.ofTheLab...).Replace(ofALocalBuild.ReplaceAllString(r.transcript.String(), ""))
		text = temporaryFolder.ReplaceAllString(text, "")
		if err := os.WriteFile("../docs/testdata/"+transcript+".txt", []byte(text), 0o600); err != nil {
			t.Error(err)
		}
	})
	return r
}

// ofALocalBuild matches Terraform's warning about a provider that is not installed.
var ofALocalBuild = regexp.MustCompile(`(?s)\nWarning: Provider development overrides.*?published\s+releases\.\n`)

// temporaryFolder matches a folder from mktemp.
var temporaryFolder = regexp.MustCompile(`/tmp/tmp\.\w+/`)

// types runs a command line that must end with this status, and returns its output. It answers "yes" to Terraform.
func (r *learner) types(status int, line string) string {
	r.t.Helper()
	command := exec.CommandContext(r.t.Context(), "bash", "-c", `terraform() { echo yes | "$CLI" "$@"; }; `+line)
	command.Dir = r.cli.w.Dir
	command.Env = r.cli.w.Command(r.t.Context()).Env
	out, err := command.CombinedOutput()
	r.transcript.WriteString("$ " + line + "\n" + string(out) + "\n")
	r.t.Logf("$ %s\n%s", line, out)
	if command.ProcessState.ExitCode() != status {
		r.t.Fatalf("%s: want status %d: %v", line, status, err)
	}
	return string(out)
}

func (r *learner) read(file string) string {
	r.t.Helper()
	text, err := os.ReadFile(filepath.Join(r.cli.w.Dir, file))
	if err != nil {
		r.t.Fatal(err)
	}
	return string(text)
}

// edits replaces a text in a file.
func (r *learner) edits(file, from, to string) {
	r.t.Helper()
	text := r.read(file)
	if !strings.Contains(text, from) {
		r.t.Fatalf("%s lacks %q:\n%s", file, from, text)
	}
	r.cli.file(file, strings.Replace(text, from, to, 1))
}

// sets adds arguments to the stack.
func (r *learner) sets(arguments string) {
	r.t.Helper()
	r.edits("main.tf", "  files ", arguments+"\n  files ")
}

// hurries shortens the waits, and leaves the README's port to TestOfficialReadme.
func (r *learner) hurries(port string) {
	r.t.Helper()
	r.sets(quickStack)
	r.edits("compose.yaml", "8080:", port+":")
	r.ofTheLab = append(r.ofTheLab, port, "8080")
}

// finds returns the last group of a pattern in an output.
func (r *learner) finds(pattern, output string) string {
	r.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(output)
	if match == nil {
		r.t.Fatalf("%s is not in:\n%s", pattern, output)
	}
	return match[len(match)-1]
}

func (r *learner) writes(row string) {
	r.t.Helper()
	r.inside("dashboard-heimdall", "echo "+row+" >>/config/rows")
}

// sees checks the release that runs, and its data.
func (r *learner) sees(release string, rows ...string) {
	r.t.Helper()
	r.prints("dashboard-heimdall", "echo $RELEASE $(cat /config/rows)", strings.Join(append([]string{release}, rows...), " "))
}

// mirrors makes the provider pull the images of Docker Hub from a registry of the test.
func (r *learner) mirrors(tags *movingTag) {
	r.cli.file("mirror.tf", `provider "homelabops" {
  image_remotes = { docker = { server = "https://`+tags.address+`", protocol = "oci" } }
}`)
	r.ofTheLab = append(r.ofTheLab, tags.address, "docker.io")
}

// mirrorsDockerHub returns a function that moves the tag "latest" of the README's image. An empty release is the first one.
func (r *learner) mirrorsDockerHub() (publish func(release string)) {
	tags := newMovingTag(r.t)
	r.mirrors(tags)
	return func(release string) {
		images := officialDirectories()
		images["linuxserver/heimdall:latest"] = filepath.Join(images["linuxserver/heimdall:2.7.4"], release)
		tags.now.Store(&registry.Registry{Images: images})
	}
}
