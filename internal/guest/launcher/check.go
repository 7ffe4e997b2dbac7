//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file runs a single health check, which consists of HTTP, TCP and command probes. The watcher (watcher.go) calls it repeatedly.

const (
	// maxLoggedOutput is how many bytes of a check's output go into the log.
	maxLoggedOutput = 1 << 10
	// maxProbeOutput is how many bytes of a check's output are read. A command that prints more blocks until its timeout.
	maxProbeOutput = 16 << 20
)

// checkResult is the outcome of a probe or of a whole health check.
type checkResult struct {
	passed     bool
	output     string
	exitStatus int // exit status of a failed command; only checkForGate sets it
	took       time.Duration
}

// runCheck runs the probes in order. It returns the result of the first probe that fails, or else of the last probe.
func runCheck(s launcher.Settings, w launcher.Watch) checkResult {
	r := checkResult{passed: true}
	for n := 0; n < len(w.Probes) && r.passed; n++ {
		r = runProbe(s, w, w.Probes[n])
	}
	return r
}

// runProbe runs one probe. The provider's health gate runs the same command as a command probe, so both share a schedule that spaces out their
// runs. A command probe first waits for its turn.
func runProbe(s launcher.Settings, w launcher.Watch, p launcher.Probe) checkResult {
	command := p.Command
	switch {
	case p.Get != nil:
		return runWithTimeout(w.Timeout, func(ctx context.Context) checkResult { return resultOf(probeHTTP(ctx, ownAddresses(), *p.Get)) })
	case p.TCPPort != 0: // a TCP port that must be open
		return runWithTimeout(w.Timeout, func(ctx context.Context) checkResult { return resultOf(probeTCP(ctx, ownAddresses(), p.TCPPort)) })
	case p.Healthcheck: // the Compose file's command, which is stored in the settings because it may contain a secret
		command = s.Healthcheck
	}

	return scheduler.runScheduled(w.Schedule(), command, func() checkResult {
		return runWithTimeout(w.Timeout, func(ctx context.Context) checkResult { return runCommand(ctx, command) })
	})
}

// runWithTimeout calls run, and cancels it with a failed result after timeout. It counts ticks instead of reading the clock, so that freezing the
// container, as a backup does, uses up only one tick however long it lasts.
func runWithTimeout(timeout time.Duration, run func(context.Context) checkResult) checkResult {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan checkResult, 1)
	go func() { done <- run(ctx) }()

	tick := min(timeout/4, time.Second)
	for took := time.Duration(0); took < timeout && tick > 0; took += tick {
		select {
		case r := <-done:
			r.took = took
			return r
		case <-time.After(tick):
		}
	}
	return checkResult{output: fmt.Sprintf("the check did not finish within %s", timeout), took: timeout}
}

// resultOf returns a passed result for nil, and otherwise a failed result with the error as its output.
func resultOf(err error) checkResult {
	if err != nil {
		return checkResult{output: err.Error()}
	}
	return checkResult{passed: true}
}

// runCommand runs a command probe. The result contains the beginning of the command's output, as a single line for the log.
func runCommand(ctx context.Context, command []string) checkResult {
	reader, writer, err := os.Pipe()
	if err != nil {
		return resultOf(err)
	}
	defer reader.Close()

	printed := make(chan string, 1)
	go func() {
		head, _ := io.ReadAll(io.LimitReader(reader, maxLoggedOutput))
		_, _ = io.CopyN(io.Discard, reader, maxProbeOutput)
		printed <- strings.Join(strings.Fields(string(head)), " ")
	}()

	err = runAndCleanUp(ctx, command, writer, writer)
	_ = writer.Close()
	_ = reader.SetReadDeadline(time.Now().Add(shortDelay)) // a daemon that the command has started may keep the pipe open
	output := <-printed

	if err != nil {
		return checkResult{output: strings.TrimSuffix(err.Error()+": "+output, ": ")}
	}
	return checkResult{passed: true, output: output}
}

// runAndCleanUp runs a command with the same user and environment as the program, and then kills any processes that are left in the command's process
// group.
func runAndCleanUp(ctx context.Context, command []string, stdout, stderr *os.File) error {
	// The launcher starts itself with the subcommand launcher.Exec, which sets up that user and environment.
	process := exec.CommandContext(ctx, launcher.Path, append([]string{launcher.Exec}, command...)...)
	process.Stdout = stdout
	process.Stderr = stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	commandMu.Lock()
	defer commandMu.Unlock()
	if err := process.Start(); err != nil {
		return err
	}
	err := process.Wait()

	if unix.Kill(-process.Process.Pid, unix.SIGKILL) == nil { // usually fails, because the group is empty
		time.Sleep(checkPollInterval) // let the killed processes exit
	}
	reapOrphans()
	return err
}

// commandMu is held while a check's command runs and is cleaned up. Otherwise, the cleanup of a check that has timed out could reap the process of the next
// check.
var commandMu sync.Mutex

// reapOrphans collects all child processes that have exited, without blocking.
func reapOrphans() {
	for {
		if pid, _ := unix.Wait4(allProcesses, nil, unix.WNOHANG, nil); pid <= 0 {
			return
		}
	}
}
