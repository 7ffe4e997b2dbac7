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

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/brief"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

const whichProgram = `It runs the program in the variable TERRAFORM, or else terraform or tofu,
whichever has initialized the folder.`

const fullFlag, jsonFlagName = "full", "json"

func planCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "plan [ARGUMENT...]",
		Short: "Run terraform plan, and show each change in one line",
		Long: "Run terraform plan with these arguments, and show each change in one line.\n" +
			"Deletions come first.\n\n" + whichProgram,
		Example:               "  homelabops plan\n  homelabops plan --json -target=homelabops_stack.shop",
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		RunE:                  withHelp(showPlan),
	}
	cmd.Flags().Bool(fullFlag, false, "show Terraform's own output")
	jsonFlag(cmd)
	return cmd
}

// withHelp is for a command that passes its flags on.
func withHelp(run func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, arguments []string) error {
		if slices.ContainsFunc(arguments, func(word string) bool { return word == "-h" || isFlag(word, "help") }) {
			return cmd.Help()
		}
		return run(cmd, arguments)
	}
}

func isFlag(word, name string) bool { return word == "-"+name || word == "--"+name }

// cutFlag removes a flag without a value.
func cutFlag(arguments []string, name string) (others []string, found bool) {
	others = slices.DeleteFunc(slices.Clone(arguments), func(word string) bool { return isFlag(word, name) })
	return others, len(others) < len(arguments)
}

func showPlan(cmd *cobra.Command, written []string) error {
	written, isFull := cutFlag(written, fullFlag)
	others, asJSON := cutFlag(written, jsonFlagName)
	arguments, err := terraform.WithImplied("plan", others)
	onlyRefreshes := slices.ContainsFunc(arguments, func(word string) bool { return strings.Contains(word, "-refresh-only") })
	hasNoShortForm := err != nil || onlyRefreshes || runsRemotely(cmd)
	if hasNoShortForm && asJSON && !isFull {
		return errors.New("a remote run and -refresh-only have no short form. Leave out --json")
	}

	r, err := newRunner(cmd)
	if err != nil {
		return err
	}
	defer r.close()
	if isFull || hasNoShortForm {
		return r.passOn("plan", written)
	}

	saved, err := r.plan(arguments)
	switch {
	case err != nil:
		return err
	case asJSON:
		err = printJSON(cmd.OutOrStdout(), saved.short)
	case saved.lacksVariable():
		return r.passOnToAsk("plan", written)
	default:
		printPlan(cmd, saved)
	}
	if err != nil {
		return err
	}
	return exitCode(saved.code)
}

func runsRemotely(cmd *cobra.Command) bool {
	return terraform.RunsRemotely(cmd.Context(), terraform.Find("."), ".")
}

// runner runs Terraform in the working folder.
type runner struct {
	cmd     *cobra.Command
	program string
	work    string // a private folder, because a saved plan has secrets
}

func newRunner(cmd *cobra.Command) (runner, error) {
	work, err := os.MkdirTemp("", "homelabops-")
	return runner{cmd: cmd, program: terraform.Find("."), work: work}, err
}

func (r runner) close() { _ = os.RemoveAll(r.work) }

func (r runner) command(arguments ...string) *exec.Cmd {
	run := terraform.Command(r.program, "", arguments...)
	run.Env = append(run.Environ(), terraform.NoneImplied...)
	run.Stderr = r.cmd.ErrOrStderr()
	return run
}

func (r runner) output(ctx context.Context, arguments ...string) (output []byte, code int, err error) {
	var stdout bytes.Buffer
	run := r.command(arguments...)
	run.Stdin = r.cmd.InOrStdin() // for -var-file=/dev/stdin
	run.Stdout = &stdout
	code, err = terraform.Run(ctx, run, r.cmd.ErrOrStderr())
	return stdout.Bytes(), code, cmp.Or(ctx.Err(), err)
}

// savedPlan is the result of `terraform plan`.
type savedPlan struct {
	arguments []string
	file      string
	code      int
	events    terraform.Events
	short     brief.Plan // after a failure, it has only messages
}

func (s savedPlan) hasFailed() bool { return s.code != 0 && s.code != 2 } // 2 is for -detailed-exitcode

func (s savedPlan) lacksVariable() bool {
	return slices.ContainsFunc(s.events.Diagnostics(), func(d terraform.Diagnostic) bool { return d.Summary == "No value for required variable" })
}

func (r runner) plan(arguments []string) (s savedPlan, err error) {
	ctx := r.cmd.Context()
	s.arguments = arguments
	s.file = cmp.Or(chosenFile(arguments), filepath.Join(r.work, "plan"))
	output, code, err := r.output(ctx, slices.Concat([]string{"plan", "-json", "-input=false", "-out=" + s.file}, arguments)...)
	if err != nil {
		return s, err
	}
	s.code, s.events = code, terraform.ParseEvents(output)

	var shown terraform.Shown
	if !s.hasFailed() {
		var variables []string
		if s.events.AreOfOpenTofu() { // they may have the key of an encrypted plan
			variables = terraform.Variables(arguments)
		}
		output, code, err = r.output(ctx, slices.Concat([]string{"show", "-json"}, variables, []string{s.file})...)
		if err != nil {
			return s, err
		}
		if code != 0 || json.Unmarshal(output, &shown) != nil || !s.events.IsComplete() {
			return s, fmt.Errorf("could not read the plan of %s. Nothing was changed. Add --full", filepath.Base(r.program))
		}
	}
	s.short = brief.Of(shown, s.events.Diagnostics())
	return s, nil
}

// chosenFile returns the value of -out; empty for none.
func chosenFile(arguments []string) (file string) {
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
