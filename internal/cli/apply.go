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
			whichProgram,
		Example:               "  homelabops apply\n  homelabops apply -auto-approve -target=homelabops_stack.shop",
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		RunE:                  withHelp(apply),
	}
	cmd.Flags().Bool(fullFlag, false, "show Terraform's own output, with the steps")
	return cmd
}

func apply(cmd *cobra.Command, written []string) error {
	r, err := newRunner(cmd)
	if err != nil {
		return err
	}
	defer r.close()

	written, isFull := cutFlag(written, fullFlag)
	arguments, err := terraform.WithImplied("apply", written)
	split, splits := terraform.SplitApply(arguments)
	if isFull || err != nil || !splits || runsRemotely(cmd) {
		return r.passOn("apply", written)
	}

	saved, err := r.plan(split.Plan)
	if err != nil {
		return err
	}
	if saved.lacksVariable() && !split.NoInput {
		return r.passOnToAsk("apply", written)
	}
	printPlan(cmd, saved)
	if saved.hasFailed() {
		return exitCode(saved.code)
	}

	// A plan without changes is applied too: the state remembers what the refresh has found, such as a build that waits for min_age.
	if saved.short.Totals() != "" && !split.Approves {
		if err := ask(cmd, split); err != nil {
			return err
		}
	}
	return r.applySaved(saved, split.Apply)
}

// ask returns nil if the user says yes. The answer may also come from a pipe.
func ask(cmd *cobra.Command, split terraform.Split) error {
	const unanswered = "nothing was applied, because there is no answer. To apply without a question, add -auto-approve"
	if split.NoInput {
		return errors.New(unanswered)
	}

	fmt.Fprint(cmd.OutOrStdout(), "Only yes applies this. Enter a value: ")
	answer, err := readLine(cmd.Context(), cmd.InOrStdin())
	if _, isTyped := terminalOf(cmd.InOrStdin()); !isTyped || err != nil {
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

// passOn lets Terraform talk to the user itself.
func (r runner) passOn(command string, arguments []string) error {
	run := terraform.Command(r.program, "", slices.Concat([]string{command}, arguments)...)
	run.Stdin = r.cmd.InOrStdin()
	run.Stdout, run.Stderr = r.cmd.OutOrStdout(), r.cmd.ErrOrStderr()
	return r.runWithSteps(run)
}

func (r runner) passOnToAsk(command string, arguments []string) error {
	r.cmd.PrintErrln("A variable has no value, so Terraform asks for it, and shows its own plan. For the short plan, set TF_VAR_NAME.")
	return r.passOn(command, arguments)
}
