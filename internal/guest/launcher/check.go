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

// This file runs a health check once.

const (
	// keptOutput is how many bytes of a check's output go into the log.
	keptOutput = 1 << 10
	// maxOutput is how much a check may print. After that, it is blocked until its timeout.
	maxOutput = 16 << 20
)

type result struct {
	passed bool
	output string
	status int // with which a command has failed; set only for the gate
	took   time.Duration
}

// check runs the probes until one fails.
func check(s launcher.Settings, w launcher.Watch) result {
	r := result{passed: true}
	for n := 0; n < len(w.Probes) && r.passed; n++ {
		r = probe(s, w, w.Probes[n])
	}
	return r
}

func probe(s launcher.Settings, w launcher.Watch, p launcher.Probe) result {
	command := p.Command
	switch {
	case p.Get != nil:
		return within(w.Timeout, func(ctx context.Context) result { return resultOf(get(ctx, ownAddresses(), *p.Get)) })
	case p.Listens != 0:
		return within(w.Timeout, func(ctx context.Context) result { return resultOf(listens(ctx, ownAddresses(), p.Listens)) })
	case p.Healthcheck:
		command = s.Healthcheck
	}

	return ownTurns.take(w.Schedule(), command, func() result {
		return within(w.Timeout, func(ctx context.Context) result { return runCommand(ctx, command) })
	})
}

// within ends a probe at its timeout. It counts the time in ticks, so a freeze of the container takes only one.
func within(timeout time.Duration, run func(context.Context) result) result {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan result, 1)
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
	return result{output: fmt.Sprintf("the check did not finish within %s", timeout), took: timeout}
}

func resultOf(err error) result {
	if err != nil {
		return result{output: err.Error()}
	}
	return result{passed: true}
}

// runCommand keeps the start of the output, for the log.
func runCommand(ctx context.Context, command []string) result {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return resultOf(err)
	}
	defer ours.Close()

	printed := make(chan string, 1)
	go func() {
		head, _ := io.ReadAll(io.LimitReader(ours, keptOutput))
		_, _ = io.CopyN(io.Discard, ours, maxOutput)
		printed <- strings.Join(strings.Fields(string(head)), " ")
	}()
	err = runToEnd(ctx, command, theirs, theirs)
	_ = theirs.Close()
	_ = ours.SetReadDeadline(time.Now().Add(pause)) // a daemon may keep the pipe open
	output := <-printed

	if err != nil {
		return result{output: strings.TrimSuffix(err.Error()+": "+output, ": ")}
	}
	return result{passed: true, output: output}
}

// runToEnd runs a command like the main process, and ends all that it leaves behind.
func runToEnd(ctx context.Context, command []string, stdout, stderr *os.File) error {
	process := exec.CommandContext(ctx, launcher.Path, append([]string{launcher.Exec}, command...)...)
	process.Stdout = stdout
	process.Stderr = stderr
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}

	running.Lock()
	defer running.Unlock()
	if err := process.Start(); err != nil {
		return err
	}
	err := process.Wait()

	if unix.Kill(-process.Process.Pid, unix.SIGKILL) == nil { // its group is usually empty
		time.Sleep(turnPause)
	}
	reapOrphans()
	return err
}

// running keeps the end of a check that has timed out from reaping the process of the next one.
var running sync.Mutex

func reapOrphans() {
	for {
		if pid, _ := unix.Wait4(all, nil, unix.WNOHANG, nil); pid <= 0 {
			return
		}
	}
}
