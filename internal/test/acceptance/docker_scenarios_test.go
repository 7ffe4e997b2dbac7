package acceptance_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/compose"
)

// scenario is a document in testdata/docker: a Compose file, with these settings under x-scenario. Each service whose name is one letter
// tells what it sees; see probeScript in internal/test/lab/image.
type scenario struct {
	Name  string
	Files map[string]string // beside the Compose file
	// Before and After are shell commands for the server, which run in the folder of the project. /SERVER stands for a folder of the server.
	Before, After string
	Stack         string            // further arguments of the stack
	Then          string            // "restart" restarts service a, and then creates /SERVER/restarted. Anything else is the .env of an update.
	Exec          map[string]string // shell commands that run in service a afterwards, by their user
	Run           []string          // the arguments of `run` commands that follow, as in a shell. Each gets the input "typed".
	Connect       []string          // addresses of the server, such as "tcp 127.0.0.1:80"
	Rollout       string            // further arguments in the stack's rollout
	Says          string            // what the plan or the apply must say
	Fails         bool              // neither `up --wait` nor the apply may succeed
	Differs       string            // the name of its entry in compose.Differences
	// Expect takes the place of Docker, if the lab's Docker can't run the file.
	Expect string
	Config []string // Incus keys of service a that count as seen

	text     string
	services map[string]map[string]any
}

func scenarios(t *testing.T, topic string) (all []scenario) {
	t.Helper()
	files, _ := filepath.Glob("testdata/docker/" + topic + ".yaml")
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for text := range strings.SplitSeq(string(content), "\n---\n") {
			var document struct {
				Scenario scenario `yaml:"x-scenario"`
				Services map[string]map[string]any
				Rest     map[string]any `yaml:",inline"`
			}
			decoder := yaml.NewDecoder(strings.NewReader(text))
			decoder.KnownFields(true)
			if err := decoder.Decode(&document); err != nil {
				t.Fatalf("%s: %v in\n%s", file, err, text)
			}
			document.Scenario.text, document.Scenario.services = text+"\n", document.Services
			all = append(all, document.Scenario)
		}
	}
	if len(all) == 0 {
		t.Fatalf("no scenario about %s", topic)
	}
	return all
}

func TestEachHonouredKeyAndEachDifferenceHasAScenario(t *testing.T) {
	all, used := scenarios(t, "*"), map[string]bool{}
	for _, s := range all {
		for _, service := range s.services {
			for key := range service {
				used[key] = true
			}
		}
	}
	unknownToCompose := []string{"gpus", "use_api_socket"} // Debian 13 has Compose 2.26
	for _, key := range compose.HonouredKeys() {
		if !used[key] && !slices.Contains(unknownToCompose, key) {
			t.Errorf("no scenario has the key %s", key)
		}
	}
	reference, err := os.ReadFile("../../../templates/guides/compose-keys.md")
	if err != nil {
		t.Fatal(err)
	}
	_, differences, _ := strings.Cut(strings.ReplaceAll(string(reference), "`", ""), "### In each stack\n")
	common, named, _ := strings.Cut(differences, "### Named by the plan\n")
	table := map[bool]string{true: common, false: named}
	for _, d := range compose.Differences {
		if !slices.ContainsFunc(all, func(s scenario) bool { return s.Differs == d.Name }) {
			t.Errorf("no scenario shows the difference %q", d.Name)
		}
		if row := "| " + d.Text + " | "; !strings.Contains(table[d.Common()], row) {
			t.Errorf("the reference of Compose keys lacks %q, or has it in the other table", row)
		}
	}
}

// longForms has the keys below each honoured key that has a long form. * stands for any name.
var longForms = map[string]string{
	"volumes":     "type source target read_only bind.create_host_path bind.propagation volume.nocopy volume.subpath tmpfs.size tmpfs.mode",
	"ports":       "target published host_ip protocol mode name app_protocol",
	"env_file":    "path required format",
	"depends_on":  "*.condition *.restart *.required",
	"devices":     "source target permissions",
	"configs":     "source target uid gid mode",
	"secrets":     "source target uid gid mode",
	"networks":    "*.aliases *.ipv4_address *.mac_address",
	"ulimits":     "*.soft *.hard",
	"healthcheck": "test interval timeout retries start_period start_interval disable",
	"deploy":      "replicas resources.limits.cpus resources.limits.memory resources.limits.pids restart_policy.condition",
	"extends":     "file service",
	"post_start":  "command user working_dir environment",
	"pre_stop":    "command user working_dir environment",
	"pre_start":   "command image user working_dir environment",
}

// writes reports whether a value has a path, in any item of its lists.
func writes(value any, path []string) bool {
	if len(path) == 0 {
		return true
	}
	if list, is := value.([]any); is {
		return slices.ContainsFunc(list, func(item any) bool { return writes(item, path) })
	}
	object, _ := value.(map[string]any)
	for key, below := range object {
		if (key == path[0] || path[0] == "*") && writes(below, path[1:]) {
			return true
		}
	}
	return false
}

func TestEachLongFormHasAScenario(t *testing.T) {
	var services []any
	for _, s := range scenarios(t, "*") {
		for _, service := range s.services {
			services = append(services, service)
		}
	}
	for key, paths := range longForms {
		for path := range strings.FieldsSeq(paths) {
			if !writes(services, strings.Split(key+"."+path, ".")) {
				t.Errorf("no scenario has %s.%s", key, path)
			}
		}
	}
}
