// Package terraform runs the user's Terraform or OpenTofu, parses its JSON output, and reads the provider block of a configuration.
package terraform

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
)

// FindProgram returns the executable to use for the configuration in folder: $TERRAFORM if set, or else terraform or tofu, preferring the one that wrote the
// lock file. If neither is installed, it still returns a name, and Run reports the error.
func FindProgram(folder string) string {
	if chosen := os.Getenv("TERRAFORM"); chosen != "" {
		return chosen
	}

	names := []string{"terraform", "tofu"}
	locks, _ := os.ReadFile(filepath.Join(folder, ".terraform.lock.hcl")) // the file doesn't exist before `terraform init`
	if bytes.Contains(locks, []byte(`"registry.opentofu.org/`)) {
		slices.Reverse(names)
	}
	for _, name := range names {
		for _, candidate := range []string{name, "/usr/local/bin/" + name} { // cron's PATH lacks that folder
			if found, err := exec.LookPath(candidate); err == nil {
				return found
			}
		}
	}
	return names[0]
}

// Command returns a command that runs in folder. It is deliberately not tied to a context: Terraform receives the terminal's Ctrl-C directly, and a
// second signal would make it exit without saving its state.
func Command(program, folder string, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(context.Background(), program, arguments...)
	cmd.Dir = folder
	return cmd
}

// Run runs a command created by Command and returns its exit code. If ctx is cancelled meanwhile, Run keeps waiting, and prints a
// notice about that to notices.
func Run(ctx context.Context, cmd *exec.Cmd, notices io.Writer) (int, error) {
	if ctx.Err() != nil {
		return 1, errors.New("interrupted")
	}
	if err := cmd.Start(); err != nil {
		return 1, fmt.Errorf("could not start Terraform or OpenTofu: %w. Set TERRAFORM to its path", err)
	}
	pid := cmd.Process.Pid
	defer context.AfterFunc(ctx, func() { fmt.Fprintf(notices, "Waiting for %s (process %d) to end.\n", filepath.Base(cmd.Path), pid) })()

	err := cmd.Wait()
	if exit, isExit := errors.AsType[*exec.ExitError](err); isExit {
		return max(exit.ExitCode(), 1), nil // ExitCode is -1 if a signal has killed the process
	}
	return 0, err
}
