package provider_test

import (
	"cmp"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// TestComposeFolder is `make compose-check`: it plans each Compose project in and below COMPOSE_DIR, as if main.tf were in that folder. Server
// and registries are in memory, and no file is written. Without that variable, it plans the examples, which must all pass.
func TestComposeFolder(t *testing.T) {
	given := os.Getenv("COMPOSE_DIR")
	t.Chdir(cmp.Or(given, "../../examples/stacks"))
	var report strings.Builder
	planned, all := checkHome(t, &report)
	if given != "" || testing.Verbose() {
		fmt.Print(report.String())
	}
	if all == 0 || (planned < all && given == "") {
		t.Errorf("there are no Compose files, or some that don't plan:\n%s", &report)
	}
}

func TestComposeCheckPrintsWhatAHomeNeeds(t *testing.T) {
	s := newShop(t)
	s.write(".env", "DATA=/srv/appdata")
	s.write("common.yaml", "services: {base: {restart: always}}")
	s.write("apps/My Wiki/docker-compose.yml", `services:
  db: {image: "postgres:17", extends: {file: ../../common.yaml, service: base}, volumes: ["${DATA}/db:/var/lib/postgresql/data"]}
  web: {build: ., volumes: ["/var/run/docker.sock:/var/run/docker.sock"]}`)
	s.write("apps/top/compose.yaml", "services: {top: {image: top, pid: host}}")
	t.Chdir(s.folder)

	var report strings.Builder
	checkHome(t, &report)
	for _, want := range []string{
		`resource "homelabops_stack" "my-wiki"`, `env_files = [".env"]`, `adopt_folders = ["/srv/appdata/db"]`, `"ignore" = ["/var/run/docker.sock"]`,
		"# REFUSED: apps/top/compose.yaml:1", "2 of 3 projects plan",
	} {
		if !strings.Contains(report.String(), want) {
			t.Errorf("%q is missing in:\n%s", want, &report)
		}
	}
}

func checkHome(t *testing.T, report io.Writer) (planned, all int) {
	t.Helper()
	w, names := newWorld(t, stackIncus), map[string]bool{}
	files := composeFiles()
	for _, file := range files {
		p := project{config: values{"name": nameFor(file, names), "files": []any{file}}, file: file}
		diagnostics := w.stack().plan(p.config).diagnostics
		for before := ""; fmt.Sprint(p.config) != before; diagnostics = w.stack().plan(p.config).diagnostics {
			before = fmt.Sprint(p.config)
			p.follow(texts(diagnostics))
		}

		if !hasError(diagnostics) {
			planned++
		}
		p.print(report, diagnostics)
	}
	fmt.Fprintf(report, "# %d of %d projects plan\n", planned, len(files))
	return planned, len(files)
}

// composeFiles returns for each folder the file that Compose would read. It leaves out hidden folders, and those that it can't read.
func composeFiles() (all []string) {
	const deepest = 4
	_ = fs.WalkDir(os.DirFS("."), ".", func(folder string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && folder != "." && (strings.HasPrefix(entry.Name(), ".") || strings.Count(folder, "/") >= deepest) {
			return fs.SkipDir
		}
		for _, name := range []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"} {
			if exists(path.Join(folder, name)) { // folder may be a link
				all = append(all, path.Join(folder, name))
				break
			}
		}
		return nil
	})
	return all
}

func exists(file string) bool {
	_, err := os.Stat(file)
	return err == nil
}

var notInName = regexp.MustCompile(`^[^a-z]+|[^a-z0-9]+`)

// nameFor returns a name of a stack that is not yet taken.
func nameFor(file string, taken map[string]bool) string {
	base := notInName.ReplaceAllString(strings.ToLower(path.Base(path.Dir(file))), "-")
	base = cmp.Or(strings.Trim(base[:min(len(base), compose.MaxStackName-3)], "-"), "home")
	name := base
	for n := 2; taken[name]; n++ {
		name = fmt.Sprint(base, "-", n)
	}
	taken[name] = true
	return name
}

// project is the stack for one Compose file.
type project struct {
	file   string
	config values
	todo   []string // what the user has to check
}

// The advice in messages that a project follows.
var (
	lacksSocket  = regexp.MustCompile(`needs Docker's socket.*overrides = \{ "([^"]+)" = \{ ignore = \["([^"]+)"\]`)
	lacksImage   = regexp.MustCompile(`overrides = \{ "([^"]+)" = \{ image =`)
	hasOverride  = regexp.MustCompile(`add "([^"]+)" to the end of .files.`)
	hasLargeData = regexp.MustCompile(`volumes = \{ "([^"]+)" = \{ import_from = "/its/path`)
	hasDatabase  = regexp.MustCompile(`keeps its data in (/\S*?)[.,]\s`)
)

// follow adds the arguments that the messages of a plan ask for.
func (p *project) follow(messages string) {
	for _, m := range lacksSocket.FindAllStringSubmatch(messages, -1) {
		ignored, _ := p.entry("overrides", m[1])["ignore"].([]any)
		p.entry("overrides", m[1])["ignore"] = append(ignored, m[2])
		p.todo = append(p.todo, m[1]+" runs without Docker's socket. If it only manages Docker, set skip = true.")
	}
	for _, m := range lacksImage.FindAllStringSubmatch(messages, -1) {
		p.entry("overrides", m[1])["image"] = "registry.example.net/" + compose.VolumeKey(m[1]) + ":1"
		p.todo = append(p.todo, "Build and push the image of "+m[1]+", and write its name.")
	}
	for _, m := range hasLargeData.FindAllStringSubmatch(messages, -1) {
		home, _ := os.Getwd()
		p.entry("volumes", m[1])["import_from"] = path.Join(home, path.Dir(p.file), m[1])
	}
	for _, m := range hasDatabase.FindAllStringSubmatch(messages, -1) {
		p.add("adopt_folders", m[1])
	}
	for _, m := range hasOverride.FindAllStringSubmatch(messages, -1) {
		p.add("files", m[1])
	}

	if strings.Contains(messages, "host_network = ") && p.config["host_network"] == nil {
		p.config["host_network"] = values{"parent": "eth0"}
		p.todo = append(p.todo, "Write the name of the server's network card.")
	}
	if strings.Contains(messages, "the variable HOME is not set") && p.config["variables"] == nil {
		p.config["variables"] = values{"HOME": "/home/USER"}
		p.todo = append(p.todo, "Write the home folder on the server.")
	}
	if above := envFilesAbove(path.Dir(p.file)); len(above) > 0 {
		p.config["env_files"] = above
	}
}

// envFilesAbove returns each .env from the home down to a folder; none if only that folder has one.
func envFilesAbove(folder string) (all []any) {
	for at := folder; ; at = path.Dir(at) {
		if file := path.Join(at, ".env"); exists(file) {
			all = slices.Insert(all, 0, any(file))
		}
		if at == "." {
			break
		}
	}
	if len(all) == 1 && all[0] == path.Join(folder, ".env") {
		return nil
	}
	return all
}

func (p *project) add(argument, text string) {
	if list, _ := p.config[argument].([]any); !slices.Contains(list, any(text)) {
		p.config[argument] = append(list, text)
	}
}

// entry returns an element of a map, and creates both if necessary.
func (p *project) entry(argument, key string) values {
	if p.config[argument] == nil {
		p.config[argument] = values{}
	}
	all := p.config[argument].(values)
	if all[key] == nil {
		all[key] = values{}
	}
	return all[key].(values)
}

func (p *project) print(report io.Writer, diagnostics []*tfprotov6.Diagnostic) {
	defer fmt.Fprintln(report)
	for _, d := range diagnostics {
		if d.Severity != tfprotov6.DiagnosticSeverityError {
			continue
		}
		_, why, _ := strings.Cut(strings.TrimSuffix(d.Detail, "\n\nNothing was changed."), ":")
		for line := range strings.Lines(strings.TrimSpace(why)) {
			if !strings.HasPrefix(line, p.file) {
				line = p.file + ": " + line
			}
			fmt.Fprintln(report, "# REFUSED:", strings.TrimSpace(line))
		}
	}
	if hasError(diagnostics) {
		return
	}

	for _, text := range p.todo {
		fmt.Fprintln(report, "#", text)
	}
	fmt.Fprintf(report, "resource \"homelabops_stack\" %q {\n", p.config["name"])
	for _, argument := range []string{"name", "files", "env_files", "variables", "adopt_folders", "volumes", "host_network", "overrides"} {
		if value := p.config[argument]; value != nil {
			fmt.Fprintf(report, "  %s = %s\n", argument, inTerraform(value))
		}
	}
	fmt.Fprintln(report, "}")
}

func inTerraform(value any) string {
	var parts []string
	switch value := value.(type) {
	case values:
		for _, key := range slices.Sorted(maps.Keys(value)) {
			parts = append(parts, inTerraform(key)+" = "+inTerraform(value[key]))
		}
		return "{ " + strings.Join(parts, ", ") + " }"
	case []any:
		for _, item := range value {
			parts = append(parts, inTerraform(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	}
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(strconv.Quote(fmt.Sprint(value)))
}
