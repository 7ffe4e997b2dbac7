// Package cli is the command homelabops, which does the chores around Terraform. It creates, changes and deletes no workload.
package cli

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
)

// Main runs the command with the arguments of this process, and returns its exit code.
func Main(version string) int {
	if err := rootCommand(version).ExecuteContext(context.Background()); err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		return 1
	}
	return 0
}

func rootCommand(version string) *cobra.Command {
	root := &cobra.Command{
		Use:           "homelabops",
		Short:         "Look after the stacks, Apps and instances that Terraform runs on Incus",
		Version:       version,
		SilenceErrors: true,
		SilenceUsage:  true,
	}
	root.AddCommand()
	return root
}
