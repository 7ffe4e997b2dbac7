//go:build linux

package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/backup"
)

// Exit codes of restic 0.17 and later.
const (
	incomplete    = 3
	noRepository  = 10
	locked        = 11
	wrongPassword = 12
)

var meanings = map[int]string{
	incomplete:    "it could not do all of its work",
	noRepository:  "the repository does not exist",
	locked:        "another client has locked the repository",
	wrongPassword: "RESTIC_PASSWORD is wrong, or this is not a repository of restic",
}

func exited(err error, code int) bool {
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.ExitCode() == code
}

// environment has the secrets, so that they are in no process list.
func (a *agent) environment() []string {
	repository := a.Settings.Repository
	if a.Settings.Folder() != "" {
		repository = backup.LocalFolder
	}
	all := append(os.Environ(), "RESTIC_REPOSITORY="+repository, "XDG_CACHE_HOME=/var/cache")
	if a.Settings.TimeZone != "" { // it decides where a day of keep ends
		all = append(all, "TZ="+a.Settings.TimeZone)
	}
	for name, value := range a.Variables {
		all = append(all, name+"="+value)
	}
	return all
}

// restic returns the output of a command. It waits for a lock to end or to become stale.
func (a *agent) restic(ctx context.Context, arguments ...string) ([]byte, error) {
	for end := time.Now().Add(a.wait); ; {
		output, err := a.resticOnce(ctx, arguments...)
		if !exited(err, locked) || time.Now().After(end) || sleep(ctx, min(a.wait/4, 30*time.Second)) != nil {
			return output, err
		}
		if _, err := a.resticOnce(ctx, "unlock"); err != nil {
			return nil, err
		}
	}
}

var (
	// retrying announces the next try. The pauses double, and restic gives up only after 15 minutes.
	retrying = regexp.MustCompile(`returned error, retrying after ([0-9.a-zµ]+):`)
	// overlooked is the message of restic 0.18.0 if it can't forget or read a snapshot. It then exits with 0.
	overlooked = regexp.MustCompile(`(?i)^unable to remove |^ignoring "[0-9a-f]+"|^could not load snapshots`)
)

const shownLines = 6

func (a *agent) resticOnce(ctx context.Context, arguments ...string) ([]byte, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var output bytes.Buffer
	messages, stderr := io.Pipe()
	cmd := exec.CommandContext(ctx, "restic", arguments...)
	cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = a.environment(), &output, stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, 5*time.Second // it removes its lock
	go func() { stderr.CloseWithError(cmd.Run()) }()
	var last []string
	lines := bufio.NewScanner(messages)
	for lines.Buffer(nil, 1<<30); lines.Scan(); {
		line := strings.TrimSpace(lines.Text())
		if ctx.Err() != nil || line == "" {
			continue
		}
		last = append(last[max(0, len(last)+1-shownLines):], line)
		if overlooked.MatchString(line) {
			giveUp(errors.New(meanings[incomplete]))
		}
		if found := retrying.FindStringSubmatch(line); found != nil {
			if pause, _ := time.ParseDuration(found[1]); pause > a.wait/2 {
				last = []string{line}
				giveUp(errors.New("the repository is unreachable or full"))
			}
		}
	}
	err := lines.Err()
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	} else if meaning := meanings[cmd.ProcessState.ExitCode()]; meaning != "" {
		err = fmt.Errorf("%s (%w)", meaning, err)
	}
	if err != nil {
		return nil, fmt.Errorf("restic %s: %w\n%s", arguments[0], err, strings.Join(last, "\n"))
	}
	return output.Bytes(), nil
}
