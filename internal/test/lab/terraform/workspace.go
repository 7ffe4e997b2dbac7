// Package terraform runs the Terraform or OpenTofu CLI with a provider built from this repository.
package terraform

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"
)

// EnvCLI is the environment variable with the path of the CLI. Defaults to terraform or tofu on PATH.
const EnvCLI = "TF_ACC_TERRAFORM_PATH"

// Workspace is a directory with a Terraform configuration, its state and a built provider. A separate CLI configuration
// file makes Terraform use this provider.
type Workspace struct {
	Dir string
	CLI string
	Env []string // added to the environment of every command

	rc string // path of the CLI configuration
}

// New builds the provider from the Go module in root, and returns a workspace in dir that uses it. flags are passed to `go build`, such as
// "-race".
func New(ctx context.Context, root, dir string, flags ...string) (*Workspace, error) {
	cli, err := FindCLI()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	arguments := slices.Concat([]string{dir, "go", "build", "-buildvcs=false"}, flags, []string{"-o", filepath.Join(dir, "terraform-provider-homelabops"), "."})
	build := exec.CommandContext(ctx, "flock", arguments...) // other processes may share the directory
	build.Dir = root
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // as in a release
	if slices.Contains(flags, "-race") {
		build.Env = append(build.Env, "CGO_ENABLED=1")
	}
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("build the provider: %w\n%s", err, out)
	}
	w := &Workspace{Dir: dir, CLI: cli, rc: filepath.Join(dir, rcName)}
	rc := fmt.Sprintf("provider_installation {\n  dev_overrides { \"homelabops/homelabops\" = %q }\n  direct {}\n}\n", dir)
	if have, _ := os.ReadFile(w.rc); string(have) == rc { // a CLI may be reading it
		return w, nil
	}
	return w, w.Write(rcName, rc)
}

// Shared is New for a directory that all tests share, so that the provider is only linked after a change. Tests use it with In.
func Shared(ctx context.Context, root string) (*Workspace, error) {
	dir, err := filepath.Abs(filepath.Join(root, "bin", "test"))
	if err != nil {
		return nil, err
	}
	return New(ctx, root, dir)
}

// In returns a workspace in another directory that uses the same provider.
func (w *Workspace) In(dir string) *Workspace {
	return &Workspace{Dir: dir, CLI: w.CLI, Env: w.Env, rc: w.rc}
}

const rcName = "terraform.rc"

// FindCLI returns the path of the Terraform or OpenTofu CLI.
func FindCLI() (string, error) {
	if path := os.Getenv(EnvCLI); path != "" {
		return path, nil
	}
	for _, name := range []string{"terraform", "tofu"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return "", errors.New("neither terraform nor tofu is on PATH: install one of them, or set " + EnvCLI)
}

// Write writes a file in the workspace.
func (w *Workspace) Write(name, text string) error {
	return os.WriteFile(filepath.Join(w.Dir, name), []byte(text), 0o644)
}

// Output is the result of a command.
type Output struct {
	Text string // standard output and standard error
	Code int
	Took time.Duration
}

// Command returns a CLI command. Cancelling the context interrupts it, so that it can still save its state.
func (w *Workspace) Command(ctx context.Context, arguments ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, w.CLI, arguments...)
	cmd.Dir = w.Dir
	cmd.Env = append(append(os.Environ(), "TF_CLI_CONFIG_FILE="+w.rc, "CHECKPOINT_DISABLE=1", "TF_IN_AUTOMATION=1"), w.Env...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
	cmd.WaitDelay = time.Minute
	return cmd
}

// Run runs the CLI. It returns an error only if the CLI could not run or ctx was cancelled. If a command fails, Code is
// not 0.
func (w *Workspace) Run(ctx context.Context, arguments ...string) (Output, error) {
	cmd := w.Command(ctx, arguments...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	begin := time.Now()
	err := cmd.Run()
	o := Output{Text: out.String(), Took: time.Since(begin)}
	var exit *exec.ExitError
	if errors.As(err, &exit) && ctx.Err() == nil {
		o.Code = exit.ExitCode()
		return o, nil
	}
	return o, err
}

// Apply applies the configuration. Exit code 0 means success.
func (w *Workspace) Apply(ctx context.Context, more ...string) (Output, error) {
	return w.Run(ctx, append([]string{"apply", "-auto-approve", "-input=false", "-no-color"}, more...)...)
}

// Plan creates a plan. Exit code 0 means no changes, 2 means changes.
func (w *Workspace) Plan(ctx context.Context, more ...string) (Output, error) {
	return w.Run(ctx, append([]string{"plan", "-detailed-exitcode", "-input=false", "-no-color"}, more...)...)
}

// Destroy destroys everything in the state.
func (w *Workspace) Destroy(ctx context.Context, more ...string) (Output, error) {
	return w.Run(ctx, append([]string{"destroy", "-auto-approve", "-input=false", "-no-color"}, more...)...)
}
