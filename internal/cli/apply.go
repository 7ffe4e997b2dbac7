package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
)

func applyCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply [ARGUMENT...]",
		Short: "Show the short plan, ask, and apply it step by step",
		Long: "Show the short plan, ask, and apply that plan step by step. It takes the\narguments of terraform apply.\n\n" +
			programHelp,
		Example:               "  homelabops apply\n  homelabops apply -auto-approve -target=homelabops_stack.shop",
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		RunE:                  withHelp(apply),
	}
	cmd.Flags().Bool(fullFlag, false, "show Terraform's own output, with the steps")
	return cmd
}

// apply implements `homelabops apply`. It saves a plan, prints the short form of that plan, asks for confirmation, and applies the saved plan. If the
// arguments or the workspace don't allow these separate steps, it runs a plain `terraform apply` instead.
func apply(cmd *cobra.Command, userArgs []string) error {
	r, err := newTerraformRunner(cmd)
	if err != nil {
		return err
	}
	defer r.close()

	userArgs, isFull := cutFlag(userArgs, fullFlag)
	arguments, err := terraform.WithEnvArguments("apply", userArgs)
	split, canSplit := terraform.SplitApply(arguments)
	needsPlainApply := isFull || err != nil || !canSplit || runsRemotely(cmd)
	if needsPlainApply {
		return r.runInteractively("apply", userArgs)
	}

	saved, err := r.savePlan(split.Plan)
	if err != nil {
		return err
	}
	if saved.lacksVariable() && !split.NoInput {
		return r.runToPromptForVariable("apply", userArgs)
	}
	printPlan(cmd, saved)
	if saved.hasFailed() {
		return exitCode(saved.exitStatus)
	}

	// A plan without changes needs no confirmation. It is still applied, so that the state records the results of the refresh, such as a
	// new image build that is still younger than the min_age argument allows.
	hasChanges := saved.shortPlan.Totals() != ""
	if hasChanges && !split.AutoApprove {
		if err := confirmApply(cmd, split); err != nil {
			return err
		}
	}
	return r.applySaved(saved, split.Apply)
}

// confirmApply asks for confirmation and returns nil if the user answers "yes". The answer may also come from a pipe.
func confirmApply(cmd *cobra.Command, split terraform.ApplyArguments) error {
	const unanswered = "nothing was applied, because there is no answer. To apply without a question, add -auto-approve"
	if split.NoInput {
		return errors.New(unanswered)
	}

	fmt.Fprint(cmd.OutOrStdout(), "Only yes applies this. Enter a value: ")
	answer, err := readLine(cmd.Context(), cmd.InOrStdin())
	if _, isTerminal := terminalOf(cmd.InOrStdin()); !isTerminal || err != nil {
		fmt.Fprintln(cmd.OutOrStdout())
	}

	switch {
	case strings.TrimSpace(answer) == "yes":
		return nil
	case answer == "":
		return errors.New(unanswered)
	}
	fmt.Fprintln(cmd.OutOrStdout(), "Apply cancelled.")
	return exitCode(1)
}

// readLine reads one line from in, or returns early if ctx is cancelled.
func readLine(ctx context.Context, in io.Reader) (string, error) {
	lines := make(chan string, 1)
	go func() {
		line, _ := bufio.NewReader(in).ReadString('\n') // the last line needs no line break
		lines <- line
	}()

	select {
	case line := <-lines:
		return line, nil
	case <-ctx.Done():
		return "", ctx.Err()
	}
}

// runInteractively runs a Terraform command with the user's standard input and output, so that Terraform shows its own plan and prompts. The
// provider's progress lines are printed in between. Terraform's exit status is returned as an exitCode.
func (r terraformRunner) runInteractively(command string, arguments []string) error {
	run := terraform.Command(r.program, workingDirectory, slices.Concat([]string{command}, arguments)...)
	run.Stdin = r.cmd.InOrStdin()
	run.Stdout, run.Stderr = r.cmd.OutOrStdout(), r.cmd.ErrOrStderr()
	return r.runWithProgress(run)
}

// runToPromptForVariable explains that a variable has no value, and runs Terraform interactively so that it can prompt for the value.
func (r terraformRunner) runToPromptForVariable(command string, arguments []string) error {
	r.cmd.PrintErrln("A variable has no value, so Terraform asks for it, and shows its own plan. For the short plan, set TF_VAR_NAME.")
	return r.runInteractively(command, arguments)
}
