package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/nightly"
	"github.com/homelabops/terraform-provider-homelabops/internal/cli/terraform"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
)

const whichProgram = `It runs the program in the variable TERRAFORM, or else terraform or tofu,
whichever has initialized the folder.`

const stepPause = 50 * time.Millisecond

func applyCommand() *cobra.Command {
	return &cobra.Command{
		Use:                   "apply [ARGUMENT...]",
		Short:                 "Run terraform apply, and show each step as it happens",
		Long:                  "Run terraform apply with these arguments, and show each step as it happens.\n\n" + whichProgram,
		Example:               "  homelabops apply\n  homelabops apply -auto-approve -target=homelabops_stack.shop",
		DisableFlagParsing:    true,
		DisableFlagsInUseLine: true,
		RunE:                  apply,
	}
}

func apply(cmd *cobra.Command, arguments []string) error {
	if slices.Contains(arguments, "--help") || slices.Contains(arguments, "-h") {
		return cmd.Help()
	}

	steps, err := os.CreateTemp("", "homelabops-steps-")
	if err != nil {
		return err
	}
	defer func() { _ = errors.Join(steps.Close(), os.Remove(steps.Name())) }()
	defer showSteps(cmd.ErrOrStderr(), steps)()

	run := terraform.Command(terraform.Find("."), "", append([]string{"apply"}, arguments...)...)
	run.Env = append(run.Environ(), provider.StepsVariable+"="+steps.Name())
	run.Stdin = cmd.InOrStdin()
	run.Stdout = cmd.OutOrStdout()
	run.Stderr = cmd.ErrOrStderr()
	code, err := terraform.Run(cmd.Context(), run, cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	return exitCode(code)
}

// showSteps prints the lines that a file gets, until stop is called.
func showSteps(out io.Writer, steps io.Reader) (stop func()) {
	var (
		hasEnded atomic.Bool
		showing  sync.WaitGroup
	)
	showing.Go(func() {
		lines := bufio.NewReader(steps)
		for line := ""; ; {
			isLast := hasEnded.Load()
			part, err := lines.ReadString('\n')
			line += part

			switch {
			case err == nil:
				fmt.Fprintf(out, "  %s %s", time.Now().Format(time.TimeOnly), line)
				line = ""
			case isLast:
				return
			default:
				time.Sleep(stepPause)
			}
		}
	})
	return func() {
		hasEnded.Store(true)
		showing.Wait()
	}
}

func nightlyCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "nightly [FOLDER]",
		Short: "Apply without asking, and report updates and problems",
		Long: `Apply the configuration in a folder without asking. If one resource fails, the
others are still applied. Then print what was updated, and what needs attention.

A good night calls the URL in the file ping_url. Any other night posts its
problems to that URL with /fail, and exits with 1. The folder logs has the output
of the last 30 days.

` + whichProgram,
		Example: "  # in crontab -e\n  0 4 * * * ~/.local/bin/homelabops nightly /srv/homelab",
		Args:    takes(0, 1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			folder := cmp.Or(cmp.Or(arguments...), ".")
			nightly.KeepFilesPrivate()
			good, err := nightly.Job{Folder: folder, Program: terraform.Find(folder), Out: cmd.OutOrStdout()}.Run(cmd.Context())
			if err == nil && !good {
				return exitCode(1)
			}
			return err
		},
	}
}
