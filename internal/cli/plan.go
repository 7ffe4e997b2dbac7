package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

// This file implements `homelabops plan`, and the runner that `homelabops apply` shares with it. The runner saves a plan to a file and reads it back
// with `terraform show -json`. Package brief then condenses it into the "short plan", with one line per change.

// programHelp is the paragraph of the help text that explains which Terraform executable is used.
const programHelp = `It runs the program in the variable TERRAFORM, or else terraform or tofu,
whichever has initialized the folder.`

const fullFlag, jsonFlagName = "full", "json"

// workingDirectory, as the folder of a command, makes it run in the working directory of this process.
const workingDirectory = ""

func planCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan [ARGUMENT...]",
		Short: "Run terraform plan, and show each change in one line",
		Long: "Run terraform plan with these arguments, and show each change in one line.\n" +
			"Deletions come first.\n\n" + programHelp,
		Example:               "  homelabops plan\n  homelabops plan --json -target=homelabops_stack.shop",
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		RunE:                  withHelp(showPlan),
	}
	cmd.Flags().Bool(fullFlag, false, "show Terraform's own output")
	jsonFlag(cmd)
	return cmd
}

// withHelp handles -h and --help for a command that disables cobra's flag parsing in order to pass its flags to Terraform.
func withHelp(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, arguments []string) error {
		if slices.ContainsFunc(arguments, func(word string) bool { return word == "-h" || isFlag(word, "help") }) {
			return cmd.Help()
		}
		return run(cmd, arguments)
	}
}

func isFlag(word, name string) bool { return word == "-"+name || word == "--"+name }

// cutFlag removes a flag that takes no value from arguments, and reports whether the flag was present.
func cutFlag(arguments []string, name string) (others []string, found bool) {
	others = slices.DeleteFunc(slices.Clone(arguments), func(word string) bool { return isFlag(word, name) })
	return others, len(others) < len(arguments)
}

// showPlan implements `homelabops plan`. It falls back to Terraform's own output if the plan has no short form.
func showPlan(cmd *cobra.Command, userArgs []string) error {
	userArgs, isFull := cutFlag(userArgs, fullFlag)
	others, asJSON := cutFlag(userArgs, jsonFlagName)
	// This adds the arguments in TF_CLI_ARGS. If that variable can't be parsed, Terraform runs directly, and handles it by itself.
	arguments, err := terraform.WithEnvArguments("plan", others)
	onlyRefreshes := slices.ContainsFunc(arguments, func(word string) bool { return strings.Contains(word, "-refresh-only") })
	hasNoShortForm := err != nil || onlyRefreshes || runsRemotely(cmd)
	if hasNoShortForm && asJSON && !isFull {
		return errors.New("a remote run and -refresh-only have no short form. Leave out --json")
	}

	r, err := newTerraformRunner(cmd)
	if err != nil {
		return err
	}
	defer r.close()
	if isFull || hasNoShortForm {
		return r.runInteractively("plan", userArgs)
	}

	saved, err := r.savePlan(arguments)
	switch {
	case err != nil:
		return err
	case asJSON:
		err = printJSON(cmd.OutOrStdout(), saved.shortPlan)
	case saved.lacksVariable(): // savePlan has turned off Terraform's prompts
		return r.runToPromptForVariable("plan", userArgs)
	default:
		printPlan(cmd, saved)
	}
	if err != nil {
		return err
	}
	return exitCode(saved.exitStatus) // exit with the same status as Terraform
}

// runsRemotely reports whether HCP Terraform or a similar service executes the plans of the working directory.
func runsRemotely(cmd *cobra.Command) bool {
	return terraform.RunsRemotely(cmd.Context(), terraform.FindProgram("."), ".")
}

// terraformRunner runs Terraform in the working directory.
type terraformRunner struct {
	cmd     *cobra.Command
	program string
	tempDir string // private to the user, because a saved plan contains secrets
}

func newTerraformRunner(cmd *cobra.Command) (terraformRunner, error) {
	tempDir, err := os.MkdirTemp("", "homelabops-")
	return terraformRunner{cmd: cmd, program: terraform.FindProgram("."), tempDir: tempDir}, err
}

func (r terraformRunner) close() { _ = os.RemoveAll(r.tempDir) }

// command returns a Terraform command that ignores TF_CLI_ARGS, because the caller has already added those arguments.
func (r terraformRunner) command(arguments ...string) *exec.Cmd {
	run := terraform.Command(r.program, workingDirectory, arguments...)
	run.Env = append(append(run.Environ(), terraform.ClearEnvArguments...), app.DescribeVariable+"=1")
	run.Stderr = r.cmd.ErrOrStderr()
	return run
}

// output runs Terraform and returns its standard output and exit code.
func (r terraformRunner) output(ctx context.Context, arguments ...string) (output []byte, code int, err error) {
	var stdout bytes.Buffer
	run := r.command(arguments...)
	run.Stdin = r.cmd.InOrStdin() // for -var-file=/dev/stdin
	run.Stdout = &stdout
	code, err = terraform.Run(ctx, run, r.cmd.ErrOrStderr())
	return stdout.Bytes(), code, cmp.Or(ctx.Err(), err)
}

// savedPlan is the result of `terraform plan`.
type savedPlan struct {
	arguments  []string
	file       string
	exitStatus int
	events     terraform.Events
	shortPlan  brief.Plan // contains only messages if the plan has failed
}

func (s savedPlan) hasFailed() bool { return s.exitStatus != 0 && s.exitStatus != 2 } // with -detailed-exitcode, 2 means that there are changes

func (s savedPlan) lacksVariable() bool {
	return slices.ContainsFunc(s.events.Diagnostics(), func(d terraform.Diagnostic) bool { return d.Summary == "No value for required variable" })
}

// savePlan saves a plan and builds its short form. If `terraform plan` itself fails, that is reported by savedPlan.hasFailed, not by the error.
func (r terraformRunner) savePlan(arguments []string) (s savedPlan, err error) {
	ctx := r.cmd.Context()
	s.arguments = arguments
	s.file = cmp.Or(outFlagValue(arguments), filepath.Join(r.tempDir, "plan"))
	output, code, err := r.output(ctx, slices.Concat([]string{"plan", "-json", "-input=false", "-out=" + s.file}, arguments)...)
	if err != nil {
		return s, err
	}
	s.exitStatus, s.events = code, terraform.ParseEvents(output)

	var shown terraform.ShowOutput
	if !s.hasFailed() {
		var variables []string
		if s.events.AreFromOpenTofu() { // OpenTofu may need a variable to decrypt the plan
			variables = terraform.VariableFlags(arguments)
		}
		output, code, err = r.output(ctx, slices.Concat([]string{"show", "-json"}, variables, []string{s.file})...)
		if err != nil {
			return s, err
		}
		isUnreadable := code != 0 || json.Unmarshal(output, &shown) != nil || !s.events.IsComplete()
		if isUnreadable {
			return s, fmt.Errorf("could not read the plan of %s. Nothing was changed. Add --full", filepath.Base(r.program))
		}
	}
	s.shortPlan = brief.Condense(shown, s.events.Diagnostics())
	return s, nil
}

// outFlagValue returns the value of the last -out flag, or "" if there is none.
func outFlagValue(arguments []string) (file string) {
	for n, word := range arguments {
		name, value, hasValue := strings.Cut(word, "=")
		if isFlag(name, "out") && hasValue {
			file = value
		} else if isFlag(name, "out") && n+1 < len(arguments) {
			file = arguments[n+1]
		}
	}
	return file
}
