package terraform

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/kballard/go-shellquote"
)

// The flags of `terraform apply`, by who gets them if it is split into a plan and the apply of that plan.
var (
	ofPlan  = []string{"destroy", "refresh", "replace", "target", "target-file", "exclude", "exclude-file"}
	ofApply = []string{"state-out", "backup"}
	ofBoth  = []string{"var", "var-file", "lock", "lock-timeout", "parallelism", "state"} // an ephemeral variable is not in the plan
	ofText  = []string{"no-color", "compact-warnings", "concise"}

	withoutValue = slices.Concat(ofText, []string{"destroy", "refresh", "lock", "input", "auto-approve"})
)

// Split has the arguments of `terraform apply` for its two halves.
type Split struct {
	Plan, Apply []string
	Approves    bool // -auto-approve
	NoInput     bool // -input=false
}

// SplitApply reports false for a saved plan, for variables from a pipe, and for a flag that it doesn't know, such as -json or -refresh-only.
func SplitApply(arguments []string) (s Split, splits bool) {
	for len(arguments) > 0 {
		isFlag := strings.HasPrefix(arguments[0], "-")
		name, value, hasValue := strings.Cut(strings.TrimLeft(arguments[0], "-"), "=")
		count := 1
		if !hasValue && !slices.Contains(withoutValue, name) {
			count = 2
		}
		if !isFlag || count > len(arguments) {
			return s, false
		}
		words := arguments[:count]
		arguments = arguments[count:]
		if name == "var-file" && isPipe(cmp.Or(value, words[count-1])) { // only one half could read it
			return s, false
		}

		isOn, invalid := strconv.ParseBool(cmp.Or(value, "true"))
		switch {
		case name == "auto-approve" && invalid == nil:
			s.Approves = isOn
		case name == "input" && invalid == nil:
			s.NoInput = !isOn
		case slices.Contains(ofPlan, name):
			s.Plan = append(s.Plan, words...)
		case slices.Contains(ofApply, name):
			s.Apply = append(s.Apply, words...)
		case slices.Contains(ofBoth, name):
			s.Plan = append(s.Plan, words...)
			s.Apply = append(s.Apply, words...)
		case !slices.Contains(ofText, name):
			return s, false
		}
	}
	return s, true
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return strings.HasPrefix(path, "/dev/") || (err == nil && !info.Mode().IsRegular())
}

// Variables returns the flags -var and -var-file among some arguments.
func Variables(arguments []string) (all []string) {
	for n, word := range arguments {
		name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case !strings.HasPrefix(word, "-") || (name != "var" && name != "var-file"):
		case hasValue:
			all = append(all, word)
		case n+1 < len(arguments):
			all = append(all, word, arguments[n+1])
		}
	}
	return all
}

// WithImplied puts the arguments first that the environment gives a command, as Terraform does.
func WithImplied(command string, arguments []string) ([]string, error) {
	implied, err := shellquote.Split(os.Getenv("TF_CLI_ARGS_"+command) + " " + os.Getenv("TF_CLI_ARGS"))
	return append(implied, arguments...), err
}

// NoneImplied are the variables for a command that has got the result of WithImplied.
var NoneImplied = []string{"TF_CLI_ARGS=", "TF_CLI_ARGS_plan=", "TF_CLI_ARGS_apply=", "TF_CLI_ARGS_show="}

// Workspace returns the name of the selected workspace.
func Workspace() string {
	selected, _ := os.ReadFile(filepath.Join(cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform"), "environment")) // it is missing for the default one
	return cmp.Or(os.Getenv("TF_WORKSPACE"), strings.TrimSpace(string(selected)), "default")
}
