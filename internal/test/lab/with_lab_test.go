//go:build linux

package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// withLab runs tools/with-lab with a fake lab command, and returns the calls to that command.
func withLab(t *testing.T, arguments ...string) []string {
	t.Helper()
	dir := t.TempDir()
	calls := filepath.Join(dir, "calls")
	for name, script := range map[string]string{
		// This fake `go build` writes the fake lab command, which always fails for `lab status`.
		"go": "#!/bin/sh\nprintf '#!/bin/sh\\necho \"$*\" >>" + calls + "\\n[ \"$1\" != status ]\\n' >\"$3\" && chmod +x \"$3\"\n",
		"id": "#!/bin/sh\necho 0\n",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.CommandContext(t.Context(), "../../../tools/with-lab", append(arguments, "true")...)
	command.Env = append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "TF_ACC_TERRAFORM_PATH=/bin/true")
	if out, err := command.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	text, err := os.ReadFile(calls)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

func TestWithLabStopsOnlyWhatItStarted(t *testing.T) {
	for name, one := range map[string]struct {
		lab, cluster bool // running before
		want         string
	}{
		"nothing is running":     {false, false, "image build; up; cluster up; cluster down; down"},
		"the lab is running":     {true, false, "image build; up; cluster up; cluster down"},
		"the cluster is running": {false, true, "image build; up; cluster up; down"},
		"both are running":       {true, true, "image build; up; cluster up"},
	} {
		t.Run(name, func(t *testing.T) {
			for variable, record := range map[string]struct {
				path  string
				there bool
			}{EnvState: {"lab.json", one.lab}, EnvCluster: {"cluster.json", one.cluster}} {
				dir := t.TempDir()
				t.Setenv(variable, dir)
				if record.there {
					if err := os.WriteFile(filepath.Join(dir, record.path), []byte("{}"), 0o644); err != nil {
						t.Fatal(err)
					}
				}
			}
			if got := strings.Join(withLab(t, "--cluster"), "; "); got != one.want {
				t.Errorf("calls of the lab command: %s\nwant: %s", got, one.want)
			}
		})
	}
}
