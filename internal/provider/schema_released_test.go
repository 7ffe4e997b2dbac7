package provider_test

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// TestNoReleasedNameDisappears compares the schema and the parameters of App types with those of all releases. TestSchemaIsUnchanged makes sure
// that schema.golden is the present schema.
func TestNoReleasedNameDisappears(t *testing.T) {
	t.Parallel()
	released, err := os.ReadFile("testdata/releases/schema.txt")
	golden, missing := os.ReadFile("testdata/schema.golden")
	if err != nil || missing != nil {
		t.Fatal(err, missing)
	}
	var present []string
	for line := range strings.Lines(string(golden)) {
		present = append(present, strings.TrimSpace(line))
	}
	present = append(present, paramLines(t)...)
	for line := range strings.Lines(string(released)) {
		line = strings.TrimSpace(line)
		if !slices.Contains(present, line) && !slices.Contains(present, strings.Replace(line, " required", " optional", 1)) {
			t.Errorf("a release had %q, which is now missing or different. "+
				"Keep it. Or, if users gain, delete that line from schema.txt and add the upgrade step to the changelog", line)
		}
	}
	if *updateGolden { // the next release has these too
		lines := slices.DeleteFunc(present, func(line string) bool {
			return strings.HasPrefix(line, "resource ") && strings.Contains(line, " version ")
		})
		lines = append(lines, strings.Split(strings.TrimSpace(string(released)), "\n")...)
		slices.Sort(lines)
		if err := os.WriteFile("testdata/releases/schema.txt", []byte(strings.Join(slices.Compact(lines), "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// paramLines returns one line for each App type, parameter and secret.
func paramLines(t *testing.T) []string {
	types, err := provider.Types()
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	need := map[bool]string{true: "required", false: "optional"}
	var add func(path string, params []renderer.Param)
	add = func(path string, params []renderer.Param) {
		for _, p := range params {
			lines = append(lines, fmt.Sprintf("param %s.%s %s %s default=%v", path, p.Name, p.Kind, need[p.Required], p.Default))
			add(path+"."+p.Name, p.Fields)
		}
	}
	for _, name := range types.Types() {
		kind, _ := types.Get(name)
		lines = append(lines, "type "+name)
		add(name, kind.Type().Params)
		for _, s := range kind.Type().Secrets {
			lines = append(lines, fmt.Sprintf("secret %s.%s %s", name, s.Name, need[s.Required]))
		}
	}
	return lines
}
