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

// `homelabops apply` runs in two steps: it saves a plan, and then applies the saved plan. These lists sort the flags of `terraform apply`
// by the step that needs them.
var (
	planFlags   = []string{"destroy", "refresh", "replace", "target", "target-file", "exclude", "exclude-file"}
	applyFlags  = []string{"state-out", "backup"}
	sharedFlags = []string{"var", "var-file", "lock", "lock-timeout", "parallelism", "state"} // a saved plan lacks ephemeral variables
	formatFlags = []string{"no-color", "compact-warnings", "concise"}                         // dropped, because both steps print JSON

	booleanFlags = slices.Concat(formatFlags, []string{"destroy", "refresh", "lock", "input", "auto-approve"})
)

// ApplyArguments holds the arguments of `terraform apply`, divided between the plan step and the apply step.
type ApplyArguments struct {
	Plan, Apply []string
	AutoApprove bool // -auto-approve
	NoInput     bool // -input=false
}

// SplitApply divides the arguments of `terraform apply` between the two steps. It returns false if that is impossible: the arguments name a saved
// plan, read variables from a pipe, or contain a flag that isn't listed above, such as -json or -refresh-only.
func SplitApply(arguments []string) (s ApplyArguments, ok bool) {
	for len(arguments) > 0 {
		isFlag := strings.HasPrefix(arguments[0], "-")
		name, value, hasValue := strings.Cut(strings.TrimLeft(arguments[0], "-"), "=")
		count := 1
		if !hasValue && !slices.Contains(booleanFlags, name) {
			count = 2 // the value is the next word
		}
		if !isFlag || count > len(arguments) {
			return s, false
		}

		words := arguments[:count]
		arguments = arguments[count:]
		if name == "var-file" && isPipe(cmp.Or(value, words[count-1])) { // both steps need the file, but a pipe can be read only once
			return s, false
		}

		isOn, parseErr := strconv.ParseBool(cmp.Or(value, "true"))
		switch {
		case name == "auto-approve" && parseErr == nil:
			s.AutoApprove = isOn
		case name == "input" && parseErr == nil:
			s.NoInput = !isOn
		case slices.Contains(planFlags, name):
			s.Plan = append(s.Plan, words...)
		case slices.Contains(applyFlags, name):
			s.Apply = append(s.Apply, words...)
		case slices.Contains(sharedFlags, name):
			s.Plan = append(s.Plan, words...)
			s.Apply = append(s.Apply, words...)
		case !slices.Contains(formatFlags, name):
			return s, false
		}
	}
	return s, true
}

func isPipe(path string) bool {
	info, err := os.Stat(path)
	return strings.HasPrefix(path, "/dev/") || (err == nil && !info.Mode().IsRegular())
}

// VariableFlags returns the -var and -var-file flags in arguments, with their values.
func VariableFlags(arguments []string) (all []string) {
	for n, word := range arguments {
		name, _, hasValue := strings.Cut(strings.TrimLeft(word, "-"), "=")
		switch {
		case !strings.HasPrefix(word, "-") || (name != "var" && name != "var-file"): // not a variable flag
		case hasValue:
			all = append(all, word)
		case n+1 < len(arguments):
			all = append(all, word, arguments[n+1])
		}
	}
	return all
}

// WithEnvArguments prepends the arguments from TF_CLI_ARGS and TF_CLI_ARGS_<command>, as Terraform does.
func WithEnvArguments(command string, arguments []string) ([]string, error) {
	implied, err := shellquote.Split(os.Getenv("TF_CLI_ARGS_"+command) + " " + os.Getenv("TF_CLI_ARGS"))
	return append(implied, arguments...), err
}

// ClearEnvArguments holds environment entries that clear TF_CLI_ARGS, so that Terraform doesn't add the arguments from WithEnvArguments a second time.
var ClearEnvArguments = []string{"TF_CLI_ARGS=", "TF_CLI_ARGS_plan=", "TF_CLI_ARGS_apply=", "TF_CLI_ARGS_show="}

// Workspace returns the name of the selected workspace.
func Workspace() string {
	selected, _ := os.ReadFile(filepath.Join(cmp.Or(os.Getenv("TF_DATA_DIR"), ".terraform"), "environment")) // absent for the default workspace
	return cmp.Or(os.Getenv("TF_WORKSPACE"), strings.TrimSpace(string(selected)), "default")
}
