// Package cli implements the homelabops command, a companion to Terraform for day-to-day tasks such as status, logs, exec and backup. It also wraps
// `terraform plan` and `terraform apply` with shorter output. Only Terraform creates, changes or deletes workloads.
//
// Commands address a workload by its name in Terraform. A workload is a stack (a Compose file with its services), an App (one image with replicas) or
// a single instance.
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
	"github.com/spf13/pflag"

	"github.com/homelabops/terraform-provider-homelabops/internal/cli/movein"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/task"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
)

// exitCode is an error that ends the command with the given exit code and without a message. exitCode(0) means success.
type exitCode int

func (c exitCode) Error() string { return fmt.Sprint("exit status ", int(c)) }

// Main runs the command with the arguments of this process, and returns its exit code.
func Main(version string) int {
	stopSignals := []os.Signal{os.Interrupt, syscall.SIGTERM}
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores SIGHUP, and it must stay ignored
		stopSignals = append(stopSignals, syscall.SIGHUP)
	}
	ctx, stop := signal.NotifyContext(context.Background(), stopSignals...)
	defer stop()

	// With SIGPIPE handled, writing to a closed pipe returns an error instead of killing the process, so the command can still clean up.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)

	options := provider.Options{Version: version, Registries: registry.Network(), Manifests: registry.DefaultCache(), Configuration: "."}
	return execute(ctx, rootCommand(options))
}

// execute runs the command, prints its error, if any, and returns the exit code. As in a shell, 130 means SIGINT and 141 means SIGPIPE.
func execute(ctx context.Context, root *cobra.Command) int {
	err := root.ExecuteContext(ctx)
	code, isSilent := errors.AsType[exitCode](err)
	pathErr, _ := errors.AsType[*fs.PathError](err)
	taskErr, _ := errors.AsType[*task.Error](err)

	switch {
	case err == nil, isSilent:
		return int(code)
	case taskErr != nil: // printed even after an interruption, because it tells the user what is running now
		root.PrintErrln(colourize(root.ErrOrStderr(), red, "Error:"), taskErr.Error())
		if ctx.Err() != nil {
			return 130
		}
		return 1
	case ctx.Err() != nil:
		root.PrintErrln("Interrupted.")
		return 130
	case pathErr != nil && errors.Is(pathErr, syscall.EPIPE):
		root.PrintErrln("Stopped, because the output was closed.")
		return 141
	}
	root.PrintErrln(colourize(root.ErrOrStderr(), red, "Error:"), oneLine(err.Error()))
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

	s := &serverOptions{options: options}
	onServer := []*cobra.Command{
		statusCommand(s), logsCommand(s), execCommand(s), runCommand(s), cpCommand(s), dfCommand(s), outdatedCommand(s),
		restartCommand(s), backupCommand(s), historyCommand(s), openCommand(s), switchoverCommand(s),
	}
	for _, cmd := range onServer {
		cmd.Flags().StringVar(&s.remote, "remote", "", "remote of the Incus CLI")
		cmd.Flags().StringVar(&s.project, "project", "", "project of Incus")
		cmd.PersistentPreRunE = refuseEmptyFlags
		root.AddCommand(cmd)
	}
	root.AddCommand(movein.Command(), planCommand(), applyCommand(), nightlyCommand(), versionCommand()) // movein.Command is `homelabops init`
	return root
}

func versionCommand() *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: argsBetween(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), cmd.Root().Name(), "version", cmd.Root().Version)
			return err
		},
	}
}

// mayBeEmpty is the annotation of a flag for which an empty value has a meaning.
const mayBeEmpty = "may be empty"

// refuseEmptyFlags returns an error for a flag that is given an empty value. Such a value comes from an unset variable of a script, which must not get
// the live data in place of a backup, or the default project in place of another.
func refuseEmptyFlags(cmd *cobra.Command, _ []string) (err error) {
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Value.String() == "" && flag.Annotations[mayBeEmpty] == nil {
			err = fmt.Errorf("--%s is empty. Give it a value, or leave it out", flag.Name)
		}
	})
	return err
}

// argsBetween returns a validator that accepts from least to most positional arguments, and otherwise reports the command's usage.
func argsBetween(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, arguments []string) error {
		if len(arguments) < least || len(arguments) > most {
			return fmt.Errorf("usage: %s", cmd.UseLine())
		}
		return nil
	}
}
