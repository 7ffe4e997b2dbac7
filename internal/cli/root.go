// Package cli is the command homelabops, which does the chores around Terraform. It creates, changes and deletes no workload.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/movein"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
)

// exitCode ends the command without a message.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit status ", int(c)) }

// Main runs the command with the arguments of this process, and returns its exit code.
func Main(version string) int {
	endings := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // as by nohup
		endings = append(endings, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), endings...)
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed pipe is then an error, after which the command tidies up

	options := provider.Options{Version: version, Registries: registry.Network(), Manifests: registry.DefaultCache(), Configuration: "."}
	return execute(ctx, rootCommand(options))
}

func execute(ctx context.Context, root *cobra.Command) int {
	err := root.ExecuteContext(ctx)
	code, isSilent := errors.AsType[exitCode](err)
	written, _ := errors.AsType[*fs.PathError](err)
	failed, _ := errors.AsType[*task.Error](err)

	switch {
	case err == nil, isSilent:
		return int(code)
	case failed != nil: // it says what runs now, which matters most after an interruption
		root.PrintErrln(paint(root.ErrOrStderr(), red, "Error:"), failed.Error())
		if ctx.Err() != nil {
			return 130
		}
		return 1
	case ctx.Err() != nil:
		root.PrintErrln("Interrupted.")
		return 130
	case written != nil && errors.Is(written, syscall.EPIPE):
		root.PrintErrln("Stopped, because the output was closed.")
		return 141
	}
	root.PrintErrln(paint(root.ErrOrStderr(), red, "Error:"), oneLine(err.Error()))
	return 1
}

func rootCommand(options provider.Options) *cobra.Command {
	root := &cobra.Command{
		Use:   "homelabops",
		Short: "Look after the stacks, Apps and instances that Terraform runs on Incus",
		Long: `Look after the stacks, Apps and instances that Terraform runs on Incus.

It finds the server as the provider does: by the provider block in this folder,
by the variables HOMELABOPS_*, or else on this machine.`,
		Example:       "  homelabops status\n  homelabops logs -f shop web",
		Version:       options.Version,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w. See `%s --help`", err, cmd.CommandPath())
	})

	s := &settings{options: options}
	onServer := []*cobra.Command{
		statusCommand(s), logsCommand(s), execCommand(s), cpCommand(s), dfCommand(s), outdatedCommand(s),
		restartCommand(s), backupCommand(s), historyCommand(s), switchoverCommand(s),
	}
	for _, cmd := range onServer {
		cmd.Flags().StringVar(&s.remote, "remote", "", "remote of the Incus CLI")
		cmd.Flags().StringVar(&s.project, "project", "", "project of Incus")
		root.AddCommand(cmd)
	}
	root.AddCommand(movein.Command(), planCommand(), applyCommand(), nightlyCommand())
	return root
}

// takes accepts a number of arguments.
func takes(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, arguments []string) error {
		if len(arguments) < least || len(arguments) > most {
			return fmt.Errorf("usage: %s", cmd.UseLine())
		}
		return nil
	}
}
