package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file runs restic commands, retries them while the repository is locked, and turns their failures into errors that a user can act on.

// Exit codes of restic 0.17 and later.
const (
	ExitIncomplete    = 3
	ExitNoRepository  = 10
	ExitLocked        = 11
	ExitWrongPassword = 12
)

var errIncomplete = errors.New("it could not do all of its work")

// exitCodeMessages explains restic's exit codes.
var exitCodeMessages = map[int]string{
	ExitIncomplete:    errIncomplete.Error(),
	ExitNoRepository:  "the repository does not exist",
	ExitLocked:        "another client has locked the repository",
	ExitWrongPassword: "RESTIC_PASSWORD is wrong, or this is not a repository of restic",
}

// exitedWith reports whether err comes from a process that exited with the given code.
func exitedWith(err error, code int) bool {
	var exit interface{ ExitCode() int }
	return errors.As(err, &exit) && exit.ExitCode() == code
}

// restic runs a restic command and returns its standard output, even if the command fails. If the repository is locked, it removes stale locks and
// retries for up to p.maxWait.
func (p *Process) restic(ctx context.Context, arguments ...string) ([]byte, error) {
	for end := p.Clock.Now().Add(p.maxWait); ; {
		output, err := p.resticOnce(ctx, nil, arguments...)
		retryDelay := min(p.maxWait/4, 30*time.Second)
		if !exitedWith(err, ExitLocked) || p.Clock.Now().After(end) || p.Clock.Sleep(ctx, retryDelay) != nil {
			return output, err
		}
		if _, err := p.resticOnce(ctx, nil, "unlock"); err != nil {
			return nil, err
		}
	}
}

// resticError is the error of a failed restic command. Its text includes the last lines of restic's error output.
type resticError struct {
	command string
	cause   error
	*messages
}

func (e *resticError) Error() string {
	return fmt.Sprintf("restic %s: %s\n%s", e.command, e.cause, strings.Join(e.lastLines, "\n"))
}

func (e *resticError) Unwrap() error { return e.cause }

// resticOnce runs a restic command without retrying. The command's standard output is written to stdout, or returned if stdout is nil.
func (p *Process) resticOnce(ctx context.Context, stdout io.Writer, arguments ...string) ([]byte, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	// restic doubles its delay between retries, so once a delay exceeds half of p.maxWait, the delays add up to about p.maxWait.
	errorOutput := &messages{maxRetryDelay: p.maxWait / 2, failedFiles: map[string]bool{}}
	// There is no overall timeout, because a first upload may take days. Only a restic that makes no progress is stopped.
	stallTimeout := min(15*max(p.maxWait, time.Second), 30*time.Minute)
	output, err := p.Machine.Restic(ctx, Call{
		Arguments:    slices.Concat(arguments, p.globalOptions()),
		Output:       stdout,
		StallTimeout: stallTimeout,
		OnStderr: func(line string) {
			if ctx.Err() != nil {
				return
			}
			if reason := errorOutput.add(line); reason != nil {
				cancel(reason)
			}
		},
	})
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		return output, nil
	}

	// These two errors don't say what went wrong, so prefer a cause that was recognized in the error output.
	if errors.Is(err, errUnreachable) || exitedWith(err, 1) {
		err = cmp.Or(errorOutput.cause, err)
	}
	for code, meaning := range exitCodeMessages {
		if exitedWith(err, code) {
			err = fmt.Errorf("%s (%w)", meaning, err)
		}
	}
	return output, &resticError{arguments[0], err, errorOutput}
}

// globalOptions returns the arguments that are added to every restic command.
func (p *Process) globalOptions() (all []string) {
	if limit := p.Settings.UploadLimit; limit > 0 {
		all = append(all, "--limit-upload", strconv.FormatUint(limit, 10))
	}
	if strings.HasPrefix(p.Settings.Repository, "sftp:") { // by default, ssh waits forever and lets an idle connection expire
		all = append(all, "--option", "sftp.args=-oServerAliveInterval=15 -oServerAliveCountMax=8 -oConnectTimeout=60")
	}
	return all
}

// escapePattern escapes the wildcards in a path, so that as a restic pattern it matches only that path.
var escapePattern = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "]", `\]`).Replace
