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

// environment has the secrets, so that they are in no process list.
func (c container) environment() []string {
	repository := c.Settings.Repository
	if c.Settings.Folder() != "" {
		repository = backup.LocalFolder
	}
	all := append(os.Environ(), "RESTIC_REPOSITORY="+repository, "XDG_CACHE_HOME=/var/cache")
	if c.Settings.TimeZone != "" { // it decides where a day of keep ends
		all = append(all, "TZ="+c.Settings.TimeZone)
	}
	for name, value := range c.Variables {
		all = append(all, name+"="+value)
	}
	return all
}

func (c container) command(ctx context.Context, arguments []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "restic", arguments...)
	cmd.Env = c.environment()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 5*time.Second // it removes its lock
	return cmd
}

// Restic implements backups.Machine.
func (c container) Restic(ctx context.Context, call backups.Call) ([]byte, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var output bytes.Buffer
	messages, stderr := io.Pipe()
	cmd := c.command(ctx, call.Arguments)
	cmd.Stdout, cmd.Stderr = &output, stderr
	if call.Output != nil {
		cmd.Stdout = call.Output
	}
	if call.Arguments[0] == "restore" && os.Getenv(backup.ProgressVariable) != "" {
		cmd.Env = append(cmd.Env, "RESTIC_PROGRESS_FPS=0.1") // it overrides --quiet, and stays below idleRate
		cmd.Stdout = os.Stdout
	}
	if call.Arguments[0] == "backup" && os.Getenv(backup.ProgressVariable) != "" {
		cmd.Env = append(cmd.Env, "RESTIC_PROGRESS_FPS=0.1")
		cmd.Stdout = io.MultiWriter(&output, os.Stdout)
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() { giveUp(awaitStall(ctx, cmd.Process.Pid, call.Stall)) }()
	go func() { stderr.CloseWithError(cmd.Wait()) }()
	lines := bufio.NewScanner(messages)
	for lines.Buffer(nil, 1<<30); lines.Scan(); {
		if ctx.Err() == nil {
			call.Hear(lines.Text())
		}
	}
	if ctx.Err() != nil {
		return output.Bytes(), context.Cause(ctx)
	}
	return output.Bytes(), lines.Err()
}

// idleRate is more than restic needs to refresh its lock, in bytes per second.
const idleRate = 100

// awaitStall returns backups.ErrStalled when a process has read and written next to nothing for a time.
func awaitStall(ctx context.Context, pid int, limit time.Duration) error {
	var before uint64
	for {
		if err := (retry.SystemClock{}).Sleep(ctx, limit); err != nil {
			return err
		}
		var read, written uint64
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid)) // a kernel may lack it
		_, err := fmt.Sscanf(string(text), "rchar: %d\nwchar: %d", &read, &written)
		if err == nil && read+written-before < idleRate*uint64(limit.Seconds()) {
			return fmt.Errorf("%w for %s. Check the repository's server and its disk", backups.ErrStalled, limit)
		}
		before = read + written
	}
}
