//go:build linux

package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/backups"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file runs restic as a child process of the backup agent.

// environment returns restic's environment variables. Secrets are passed this way because arguments would show up in process lists.
func (c container) environment() []string {
	repository := c.Settings.Repository
	if c.Settings.Folder() != "" {
		repository = backup.LocalFolder // the repository is a folder of the server, which is mounted here
	}

	all := append(os.Environ(), "RESTIC_REPOSITORY="+repository, "XDG_CACHE_HOME=/var/cache")
	if c.Settings.TimeZone != "" { // the time zone decides where a day ends for the retention policy
		all = append(all, "TZ="+c.Settings.TimeZone)
	}
	for name, value := range c.Variables {
		all = append(all, name+"="+value)
	}
	return all
}

// command prepares a restic process that is killed if the agent dies.
func (c container) command(ctx context.Context, arguments []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "restic", arguments...)
	cmd.Env = c.environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// On cancellation, interrupt restic before killing it, so that it can remove its repository lock.
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 5*time.Second
	return cmd
}

// Restic runs restic once and returns its standard output. It passes each line of standard error to call.OnStderr, and stops restic if it stalls.
func (c container) Restic(ctx context.Context, call backups.Call) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var output bytes.Buffer
	messages, stderr := io.Pipe()
	cmd := c.command(ctx, call.Arguments)
	cmd.Stdout, cmd.Stderr = &output, stderr
	if call.Output != nil {
		cmd.Stdout = call.Output
	}

	// If the caller has asked for progress, print a progress line every ten seconds. These lines are too few to hide a stall from awaitStall.
	if call.Arguments[0] == "restore" && os.Getenv(backup.ProgressVariable) != "" {
		cmd.Env = append(cmd.Env, "RESTIC_PROGRESS_FPS=0.1") // overrides --quiet
		cmd.Stdout = os.Stdout
	}
	if call.Arguments[0] == "backup" && os.Getenv(backup.ProgressVariable) != "" {
		cmd.Env = append(cmd.Env, "RESTIC_PROGRESS_FPS=0.1")
		cmd.Stdout = io.MultiWriter(&output, os.Stdout)
	}

	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() { cancel(awaitStall(ctx, cmd.Process.Pid, call.StallTimeout)) }()
	go func() { stderr.CloseWithError(cmd.Wait()) }()

	lines := bufio.NewScanner(messages)
	const maxLineBytes = 1 << 30
	for lines.Buffer(nil, maxLineBytes); lines.Scan(); {
		if ctx.Err() == nil {
			call.OnStderr(lines.Text())
		}
	}
	if ctx.Err() != nil {
		return output.Bytes(), context.Cause(ctx)
	}
	return output.Bytes(), lines.Err()
}

// stallBytesPerSecond is the I/O rate below which restic counts as stalled. It is above zero because even a stalled restic refreshes its lock.
const stallBytesPerSecond = 100

// awaitStall watches the I/O counters of a process, and returns backups.ErrStalled once the process has read and written almost nothing during one
// interval. It returns the context's error if ctx ends first.
func awaitStall(ctx context.Context, pid int, interval time.Duration) error {
	var before uint64
	for {
		if err := (retry.SystemClock{}).Sleep(ctx, interval); err != nil {
			return err
		}

		var read, written uint64
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)) // some kernels don't provide this file
		_, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
		if err == nil && read+written-before < stallBytesPerSecond*uint64(interval.Seconds()) {
			return fmt.Errorf("%w for %s. Check the repository's server and its disk", backups.ErrStalled, interval)
		}
		before = read + written
	}
}
