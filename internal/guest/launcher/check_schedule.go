//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// Two processes run an image's health check command: the watcher, and the subcommand launcher.Check, which the provider calls for the health gate of a
// rollout. This file makes them take turns, because the command was written for Docker, which never runs it concurrently or too early. See
// launcher.CheckSchedule.

// checkPollInterval is how often a process tests whether the first check may run.
const checkPollInterval = 50 * time.Millisecond

// checkScheduler coordinates checks across processes through two files, which last until the container stops.
type checkScheduler struct {
	// startedFile is written when the program starts.
	startedFile string
	// lastCheckFile is locked while a check runs. Its modification time is the end of the last check. It contains "failed", or "passed" and a checksum of
	// the command.
	lastCheckFile string
}

var scheduler = checkScheduler{startedFile: preparedFile, lastCheckFile: launcher.Folder + "/checked"}

// runScheduled waits until the schedule allows a check and no other check is running, and then calls run. If the same command has passed only just now, it
// reuses that result instead.
func (s checkScheduler) runScheduled(schedule launcher.CheckSchedule, command []string, run func() checkResult) checkResult {
	start, err := os.Stat(s.startedFile)
	if err != nil {
		return checkResult{output: "the program has not started yet"}
	}

	var waited time.Duration
	for !exists(s.lastCheckFile) && !schedule.AllowFirst(time.Since(start.ModTime()), programListens()) {
		time.Sleep(checkPollInterval)
		waited += checkPollInterval
	}

	file, err := os.OpenFile(s.lastCheckFile, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil { // a full /dev must not make the service unhealthy
		return run()
	}
	defer func() { _ = file.Close() }()
	warnOnError("wait for another check", unix.Flock(int(file.Fd()), unix.LOCK_EX))

	passedOutcome := fmt.Sprint("passed ", crc32.ChecksumIEEE([]byte(strings.Join(command, "\x00"))))
	if last, age := s.lastCheck(); last != "" && !schedule.AllowNext(age) {
		if last == passedOutcome {
			return checkResult{passed: true}
		}
		time.Sleep(schedule.Gap - age)
		waited += schedule.Gap - age
	}

	r := run()
	r.took += waited
	outcome := "failed"
	if r.passed {
		outcome = passedOutcome
	}
	_ = os.WriteFile(s.lastCheckFile, []byte(outcome), 0o600) // if this fails, the next check merely runs early
	return r
}

// lastCheck returns the outcome of the previous check and the time since it ended. The outcome is "" if there has been no check.
func (s checkScheduler) lastCheck() (outcome string, age time.Duration) {
	info, err := os.Stat(s.lastCheckFile)
	if err != nil {
		return "", 0
	}
	content, _ := os.ReadFile(s.lastCheckFile)
	return string(content), time.Since(info.ModTime())
}

// erlangPort is the port of epmd, which Erlang starts before the program has done anything.
const erlangPort = 4369

// programListens reports whether the program has opened a TCP port, which is taken as a sign that it has started up.
func programListens() bool {
	listeners, _ := readSockets(stateListening) // after an error, the first check comes as late as in Docker
	return slices.ContainsFunc(listeners, func(s socket) bool { return s.localPort != erlangPort })
}

// checkForGate implements the subcommand launcher.Check. It passes the command's output through, and exits with the command's status if the check fails.
func checkForGate(scheduleJSON string, command []string) error {
	var schedule launcher.CheckSchedule
	if err := json.Unmarshal([]byte(scheduleJSON), &schedule); err != nil {
		return err
	}

	warnOnError("adopt the orphans of the check", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	r := scheduler.runScheduled(schedule, command, func() checkResult {
		return runWithTimeout(schedule.Timeout, func(ctx context.Context) checkResult {
			err := runAndCleanUp(ctx, command, os.Stdout, os.Stderr)
			if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.Exited() {
				return checkResult{exitStatus: exit.ExitCode()}
			}
			return resultOf(err)
		})
	})

	commandMu.Lock() // wait until a command that has timed out is killed
	if !r.passed {
		fmt.Fprintln(os.Stderr, r.output)
		os.Exit(max(r.exitStatus, 1))
	}
	return nil
}
