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

// This file lets the gate and the watcher take turns with a command; see launcher.Schedule.

// turnPause is the time between two looks of a process that waits for the first turn.
const turnPause = 50 * time.Millisecond

// turnFiles has the files of one start of the program.
type turnFiles struct {
	started string // the file is written at the start
	last    string // is locked during a turn. Its time is the end of the last one, and its content names the command if that has passed.
}

var ownTurns = turnFiles{started: prepared, last: launcher.Folder + "/checked"}

// take waits for a turn, and calls run in it. If the same command has just passed, that counts instead.
func (s turnFiles) take(turns launcher.CheckSchedule, command []string, run func() result) result {
	start, err := os.Stat(s.started)
	if err != nil {
		return result{output: "the program has not started yet"}
	}
	var waited time.Duration
	for !exists(s.last) && !turns.AllowFirst(time.Since(start.ModTime()), programListens()) {
		time.Sleep(turnPause)
		waited += turnPause
	}

	file, err := os.OpenFile(s.last, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil { // a full /dev must not make the service unhealthy
		return run()
	}
	defer func() { _ = file.Close() }()
	note("wait for another check", unix.Flock(int(file.Fd()), unix.LOCK_EX))

	passed := fmt.Sprint("passed ", crc32.ChecksumIEEE([]byte(strings.Join(command, "\x00"))))
	if last, age := s.lastTurn(); last != "" && !turns.AllowNext(age) {
		if last == passed {
			return result{passed: true}
		}
		time.Sleep(turns.Gap - age)
		waited += turns.Gap - age
	}

	r := run()
	r.took += waited
	outcome := "failed"
	if r.passed {
		outcome = passed
	}
	_ = os.WriteFile(s.last, []byte(outcome), 0o600) // the next check then comes early
	return r
}

func (s turnFiles) lastTurn() (outcome string, age time.Duration) {
	info, err := os.Stat(s.last)
	if err != nil {
		return "", 0
	}
	content, _ := os.ReadFile(s.last)
	return string(content), time.Since(info.ModTime())
}

// erlangPort belongs to epmd, which Erlang starts before the program has done anything.
const erlangPort = 4369

func programListens() bool {
	listeners, _ := readSockets(listening) // without them, the first check comes as late as in Docker
	return slices.ContainsFunc(listeners, func(s socket) bool { return s.port != erlangPort })
}

// checkForGate is the command launcher.Check. It ends with the status of the check, and passes its output on.
func checkForGate(turnsText string, command []string) error {
	var turns launcher.CheckSchedule
	if err := json.Unmarshal([]byte(turnsText), &turns); err != nil {
		return err
	}

	note("adopt the orphans of the check", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
	r := ownTurns.take(turns, command, func() result {
		return within(turns.Timeout, func(ctx context.Context) result {
			err := runToEnd(ctx, command, os.Stdout, os.Stderr)
			if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.Exited() {
				return result{status: exit.ExitCode()}
			}
			return resultOf(err)
		})
	})

	running.Lock() // a check that has timed out is still being killed
	if !r.passed {
		fmt.Fprintln(os.Stderr, r.output)
		os.Exit(max(r.status, 1))
	}
	return nil
}
