package cli

import (
	"bytes"
	"encoding"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/space"
	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/recording"
)

const releasedFile = "testdata/released.txt"

var addReleased = flag.Bool("update", false, "add the present flags and JSON fields to "+releasedFile)

func TestNoReleasedFlagOrJSONFieldDisappears(t *testing.T) {
	present := slices.Concat(
		commandLines(rootCommand(provider.Options{})),
		jsonLines("status --json ", reflect.TypeFor[monitor.Overview]()),
		jsonLines("status --json ", reflect.TypeFor[status]()),
		jsonLines("plan --json ", reflect.TypeFor[brief.Plan]()),
		jsonLines("df --json ", reflect.TypeFor[[]space.Item]()),
		jsonLines("outdated --json ", reflect.TypeFor[[]update]()),
		jsonLines("backup --json ", reflect.TypeFor[[]task.Backup]()),
		jsonLines("history --json ", reflect.TypeFor[historyOutput]()),
		jsonLines("history ENTRY --json ", reflect.TypeFor[restoreInstructions]()),
		jsonLines("history PATH --json ", reflect.TypeFor[pathHistory]()),
	)
	text, err := os.ReadFile(releasedFile)
	if err != nil {
		t.Fatal(err)
	}
	released := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })

	for _, line := range released {
		if !slices.Contains(present, line) {
			t.Errorf("a release had %q, which is now missing or different. Scripts must keep working", line)
		}
	}
	if !*addReleased {
		return
	}
	all := slices.Compact(slices.Sorted(slices.Values(slices.Concat(released, present))))
	if err := os.WriteFile(releasedFile, []byte(strings.Join(all, "\n")+"\n"), 0o644); err != nil {
		t.Fatal(err)
	}
}

func TestJSONOfAnEarlierReleaseKeepsAllItsFields(t *testing.T) {
	outputs := map[string]any{
		"status": new(status), "df": new([]space.Item), "backup": new([]task.Backup), "switchover": new(map[string]member),
		"history": new(historyOutput), "history-entry": new(restoreInstructions), "history-path": new(pathHistory),
	}
	for _, release := range recording.WithClusterBackups {
		for name, output := range outputs {
			recorded, err := os.ReadFile(filepath.Join("../provider/testdata/releases", release, name+".json"))
			if err != nil {
				t.Fatal(err)
			}

			decoder := json.NewDecoder(bytes.NewReader(recorded))
			decoder.DisallowUnknownFields()
			if err := decoder.Decode(output); err != nil {
				t.Errorf("%s of %s: %v", name, release, err)
			}
		}
	}
}

// commandLines returns a line for each command, alias and flag.
func commandLines(root *cobra.Command) (lines []string) {
	for _, cmd := range root.Commands() {
		lines = append(lines, cmd.Name())
		for _, alias := range cmd.Aliases {
			lines = append(lines, cmd.Name()+" as "+alias)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			lines = append(lines, fmt.Sprintf("%s --%s %s default=%q", cmd.Name(), f.Name, f.Value.Type(), f.DefValue))
			if f.Shorthand != "" {
				lines = append(lines, fmt.Sprintf("%s --%s as -%s", cmd.Name(), f.Name, f.Shorthand))
			}
		})
	}
	return lines
}

// jsonLines returns a line for each value in the JSON of a type.
func jsonLines(path string, of reflect.Type) (lines []string) {
	if of.Implements(reflect.TypeFor[encoding.TextMarshaler]()) {
		return []string{path + " string"}
	}
	if of.Kind() == reflect.Pointer {
		return jsonLines(path, of.Elem())
	}
	if of.Kind() == reflect.Slice {
		return jsonLines(path+"[]", of.Elem())
	}
	if of.Kind() != reflect.Struct {
		return []string{fmt.Sprint(path, " ", of.Kind())}
	}

	for field := range of.Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "" {
			lines = append(lines, jsonLines(path+"."+name, field.Type)...)
		}
	}
	return lines
}
