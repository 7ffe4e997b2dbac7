package daemon

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Daemon is a program whose master process starts new workers when it receives a signal.
type Daemon struct {
	Program string                     // name of the program and its processes
	Check   func(path string) []string // returns a command that exits with 0 if the configuration at path is valid
	Signal  string                     // signal for a reload, such as "HUP"
	Log     string                     // path of the error log; empty if there is none
	Failure string                     // part of each line that the program logs if a reload fails, such as "[emerg]"
	// Settle is how many consecutive checks must find a new worker before the reload succeeds. It is at least 2. Once an old
	// worker has exited, 2 checks always suffice. Set it higher if workers can start and then fail to bind their ports.
	Settle int
	// Pause waits between checks. If it is nil, Reload sleeps for PauseFor.
	Pause func(ctx context.Context) error
}

const (
	// PauseFor is the default interval between checks of the processes.
	PauseFor = 200 * time.Millisecond
	// attempts is the maximum number of checks for new workers (Daemon) or of reload requests (Web). With 50, the checks take
	// about 10 seconds, which outlasts the 2 seconds that haproxy spends retrying a busy port.
	attempts = 50
)

// Reload makes a running daemon use a new configuration file. It is safe to repeat after a crash: the last working file
// is kept until the new file works.
func (d Daemon) Reload(ctx context.Context, machine renderer.Machine, instance string, config renderer.File) error {
	r := reload{Daemon: d, swap: newSwap(d.Program, machine, instance, config)}
	if err := r.push(ctx); err != nil {
		return r.fail(err)
	}
	if err := r.check(ctx, r.Check(r.staged)); err != nil {
		return r.fail(err)
	}
	before, err := r.processes(ctx)
	if err != nil {
		return r.fail(err)
	}
	ctx, cancel := uncancelled(ctx)
	defer cancel()
	if err := r.replace(ctx); err != nil {
		return r.fail(errors.Join(err, r.restore(ctx)))
	}
	if err := r.awaitNewWorkers(ctx, before); err != nil {
		return r.fail(errors.Join(err, r.restore(ctx)))
	}
	return r.commit(ctx)
}

type reload struct {
	Daemon
	swap
}

// awaitNewWorkers signals the master and waits until a new worker is stable, see Settle. If no master runs, for example
// because the old configuration was invalid, it waits for the image's init to restart the daemon.
func (r reload) awaitNewWorkers(ctx context.Context, before processes) error {
	if before.master != 0 {
		if err := r.sh(ctx, `kill -s "$1" "$2"`, r.Signal, fmt.Sprint(before.master)); err != nil {
			return fmt.Errorf("%w: could not signal master process %d: %w", ErrNotTaken, before.master, err)
		}
	}
	lasting, seen := 0, processes{}
	for range attempts {
		now, err := r.processes(ctx)
		if err != nil {
			return err
		}
		fresh := now.without(before)
		switch {
		case len(fresh.workers) == 0:
			lasting = 0
		case fresh.sharesWorker(seen):
			lasting++
		default:
			lasting = 1
		}
		oldExited := len(before.without(now).workers) > 0
		if lasting >= max(2, r.Settle) || lasting >= 2 && oldExited {
			return nil
		}
		seen = fresh
		if err := pause(ctx, r.Pause); err != nil {
			return err
		}
	}
	if before.master == 0 {
		return fmt.Errorf("%w: %s is not running, and the image's init system did not restart it%s", ErrNotTaken, r.Program, r.logTail(ctx))
	}
	return fmt.Errorf("%w: master process %d started no new workers%s", ErrNotTaken, before.master, r.logTail(ctx))
}

// Console is a renderer.Machine that can read an instance's console.
type Console interface {
	Console(ctx context.Context, instance string) (string, error)
}

// logTail returns the end of the error log, to append to an error. In a container image, the program logs to the console instead.
func (r reload) logTail(ctx context.Context) string {
	const lines = 5
	if console, ok := r.machine.(Console); ok && r.Failure != "" {
		text, _ := console.Console(ctx, r.instance) // best effort
		all := strings.Split(strings.ReplaceAll(text, "\r", ""), "\n")
		failures := slices.DeleteFunc(all, func(line string) bool { return !strings.Contains(line, r.Failure) })
		if len(failures) > 0 {
			return "; its last errors: " + mask.Quote(ctx, r.instance, strings.Join(failures[max(0, len(failures)-lines):], "\n"))
		}
	}
	if r.Log == "" {
		return ""
	}
	result, err := r.exec(ctx, []string{"tail", "-n", fmt.Sprint(lines), r.Log})
	if err != nil || result.ExitCode != 0 || len(result.Stdout) == 0 {
		return "" // best effort
	}
	return "; end of " + r.Log + ": " + mask.Quote(ctx, r.instance, string(result.Stdout))
}
