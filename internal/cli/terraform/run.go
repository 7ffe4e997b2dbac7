// Package terraform runs the user's Terraform or OpenTofu, and reads the provider block of a configuration.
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

// Find returns the program for the configuration in a folder. If there is none, Run says so.
func Find(folder string) string {
	if chosen := os.Getenv("TERRAFORM"); chosen != "" {
		return chosen
	}

	names := []string{"terraform", "tofu"}
	locks, _ := os.ReadFile(filepath.Join(folder, ".terraform.lock.hcl")) // it is missing before init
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

// Command returns a command in a folder. No context ends it: Terraform gets the terminal's Ctrl-C itself, and after a second signal it would exit
// without saving its state.
func Command(program, folder string, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(context.Background(), program, arguments...)
	cmd.Dir = folder
	return cmd
}

// Run returns the exit code of a Command. If ctx ends meanwhile, it tells the user why it still waits.
func Run(ctx context.Context, cmd *exec.Cmd, user io.Writer) (int, error) {
	if ctx.Err() != nil {
		return 1, errors.New("interrupted")
	}
	if err := cmd.Start(); err != nil {
		return 1, fmt.Errorf("could not start Terraform or OpenTofu: %w. Set TERRAFORM to its path", err)
	}
	pid := cmd.Process.Pid
	defer context.AfterFunc(ctx, func() { fmt.Fprintf(user, "Waiting for %s (process %d) to end.\n", filepath.Base(cmd.Path), pid) })()

	err := cmd.Wait()
	if exit, is := errors.AsType[*exec.ExitError](err); is {
		return max(exit.ExitCode(), 1), nil
	}
	return 0, err
}
