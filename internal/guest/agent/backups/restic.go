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

// Exit codes of restic 0.17 and later.
const (
	Incomplete    = 3
	NoRepository  = 10
	Locked        = 11
	WrongPassword = 12
)

var errIncomplete = errors.New("it could not do all of its work")

var meanings = map[int]string{
	Incomplete:    errIncomplete.Error(),
	NoRepository:  "the repository does not exist",
	Locked:        "another client has locked the repository",
	WrongPassword: "RESTIC_PASSWORD is wrong, or this is not a repository of restic",
}

func exited(err error, code int) bool {
	var exit interface{ ExitCode() int }
	return errors.As(err, &exit) && exit.ExitCode() == code
}

// restic returns the output of a command, also if it fails. It waits for a lock to end or to become stale.
func (p *Process) restic(ctx context.Context, arguments ...string) ([]byte, error) {
	for end := p.Clock.Now().Add(p.wait); ; {
		output, err := p.resticTo(ctx, nil, arguments...)
		if !exited(err, Locked) || p.Clock.Now().After(end) || p.Clock.Sleep(ctx, min(p.wait/4, 30*time.Second)) != nil {
			return output, err
		}
		if _, err := p.resticTo(ctx, nil, "unlock"); err != nil {
			return nil, err
		}
	}
}

// resticError is the failure of a command of restic.
type resticError struct {
	command string
	cause   error
	*messages
}

func (e *resticError) Error() string {
	return fmt.Sprintf("restic %s: %s\n%s", e.command, e.cause, strings.Join(e.last, "\n"))
}

func (e *resticError) Unwrap() error { return e.cause }

// resticTo runs a command once. to may be nil; see Call.Output.
func (p *Process) resticTo(ctx context.Context, to io.Writer, arguments ...string) ([]byte, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	heard := &messages{patience: p.wait / 2, unrestored: map[string]bool{}}
	output, err := p.Machine.Restic(ctx, Call{
		Arguments: slices.Concat(arguments, p.options()),
		Output:    to,
		Stall:     min(15*max(p.wait, time.Second), 30*time.Minute), // a first upload may take days, so only a standstill ends a command
		Hear: func(line string) {
			if ctx.Err() != nil {
				return
			}
			if reason := heard.add(line); reason != nil {
				giveUp(reason)
			}
		},
	})
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err == nil {
		return output, nil
	}
	if errors.Is(err, errUnreachable) || exited(err, 1) {
		err = cmp.Or(heard.cause, err)
	}
	for code, meaning := range meanings {
		if exited(err, code) {
			err = fmt.Errorf("%s (%w)", meaning, err)
		}
	}
	return output, &resticError{arguments[0], err, heard}
}

// options returns the arguments for each command.
func (p *Process) options() (all []string) {
	if limit := p.Settings.UploadLimit; limit > 0 {
		all = append(all, "--limit-upload", strconv.FormatUint(limit, 10))
	}
	if strings.HasPrefix(p.Settings.Repository, "sftp:") { // by default, ssh waits for ever, and lets an idle connection expire
		all = append(all, "--option", "sftp.args=-oServerAliveInterval=15 -oServerAliveCountMax=8 -oConnectTimeout=60")
	}
	return all
}

// literal returns the pattern of restic that matches only this path.
var literal = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`, "]", `\]`).Replace
