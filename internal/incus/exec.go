package incus

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

// maxOutput is the number of bytes kept from each of a command's stdout and stderr.
const maxOutput = 1 << 20

// execPost is the wire format of ExecPost.
type execPost struct {
	Command          []string          `json:"command"`
	Environment      map[string]string `json:"environment"`
	Interactive      bool              `json:"interactive"`
	WaitForWebsocket bool              `json:"wait-for-websocket"`
	User             uint32            `json:"user"`
	Group            uint32            `json:"group"`
	Cwd              string            `json:"cwd,omitempty"`
	Width            int               `json:"width,omitempty"`
	Height           int               `json:"height,omitempty"`
}

// ExecInstance runs a command in a running instance and waits until it ends. A non-zero exit code is a result, not an
// error. It returns ErrCommandNotFound if the instance doesn't have the command. If ctx ends, it tries to kill the
// command.
func (c *Client) ExecInstance(ctx context.Context, name string, post ExecPost) (ExecResult, error) {
	var stdin []byte
	if post.Stdin != nil {
		// Read everything now: a blocked read could not be cancelled when the command ends.
		read, err := io.ReadAll(io.LimitReader(post.Stdin, maxFile+1))
		if err != nil {
			return ExecResult{}, fmt.Errorf("could not read the input for a command in %s: %w", name, err)
		}
		if len(read) > maxFile {
			return ExecResult{}, &Error{Kind: ErrInvalid, Method: http.MethodPost, Path: apiPath("instances", name, "exec"), Message: fmt.Sprintf("the command's input is larger than %d bytes", maxFile)}
		}
		stdin = read
	}
	op, streams, err := c.startExec(ctx, name, post)
	if err != nil {
		return ExecResult{}, err
	}
	defer streams.close()
	result, copyErr := streams.run(ctx, cmp.Or(post.Stream, io.Reader(bytes.NewReader(stdin))), post.Output)
	if ctx.Err() != nil {
		return result, op.unknown(ctx, ctx.Err())
	}
	if copyErr != nil {
		return result, cutOff(ctx, op, copyErr)
	}
	result.ExitCode, err = op.exitCode(ctx)
	return result, err
}

// execTries is the maximum number of attempts to start a command, see errNotBegun.
const execTries = 3

// errNotBegun means that the server timed out before starting the command, so it is safe to retry. Incus 6.0.4 gives the client only
// 5 s to open the command's streams, which may be too short on a busy machine. After another 5 s, Incus deletes the operation, and
// opening a stream returns 404.
var errNotBegun = errors.New("the command has not started")

// startExec starts a command and opens its streams.
func (c *Client) startExec(ctx context.Context, name string, post ExecPost) (*operation, *execStreams, error) {
	for try := 1; ; try++ {
		op, streams, err := c.startExecOnce(ctx, name, post)
		if !errors.Is(err, errNotBegun) || try == execTries || ctx.Err() != nil {
			return op, streams, err
		}
	}
}

func (c *Client) startExecOnce(ctx context.Context, name string, post ExecPost) (*operation, *execStreams, error) {
	k := call{method: http.MethodPost, path: apiPath("instances", name, "exec"), body: execPost{
		Command: post.Command, Environment: post.Environment, WaitForWebsocket: true, User: post.User, Group: post.Group, Cwd: post.Cwd,
		Interactive: post.terminal != Window{}, Width: post.terminal.Width, Height: post.terminal.Height,
	}}
	if len(post.Command) == 0 {
		return nil, nil, &Error{Kind: ErrInvalid, Method: k.method, Path: k.path, Message: "no command to run"}
	}
	op, err := c.start(ctx, k)
	if err != nil {
		return nil, nil, err
	}
	var metadata struct {
		Fds map[string]string `json:"fds"`
	}
	err = json.Unmarshal(op.state.Metadata, &metadata)
	hasOutput := post.terminal != Window{} || (metadata.Fds["1"] != "" && metadata.Fds["2"] != "")
	if err != nil || metadata.Fds["0"] == "" || metadata.Fds["control"] == "" || !hasOutput {
		return nil, nil, op.failure("the server returned no streams for the command")
	}
	streams, err := c.openStreams(ctx, op, metadata.Fds)
	if err != nil {
		return nil, nil, commandMissing(c.execFailure(ctx, op, err))
	}
	return op, streams, nil
}

// exitCode waits for the command to exit and returns its exit code.
func (o *operation) exitCode(ctx context.Context) (int, error) {
	state, err := o.result(ctx)
	if err != nil {
		return 0, commandMissing(err)
	}
	var ended struct {
		Return *int `json:"return"`
	}
	if err := json.Unmarshal(state.Metadata, &ended); err != nil || ended.Return == nil {
		return 0, o.failure("the server returned no exit code")
	}
	return *ended.Return, nil
}

// cutOff returns the error for a command whose output ended unexpectedly. If the operation also fails, it returns the
// operation's error.
func cutOff(ctx context.Context, op *operation, copyErr error) error {
	ctx, cancel := context.WithTimeout(ctx, killFor)
	defer cancel()
	if _, err := op.result(ctx); errors.Is(err, ErrOperation) {
		return commandMissing(err)
	}
	fail := op.failure("the connection to the command broke: " + copyErr.Error())
	fail.Kind, fail.Err = ErrUnreachable, errors.Join(ErrOutcomeUnknown, copyErr)
	return fail
}

// execFailure returns the error for a command whose streams could not be opened: the operation's error if it has
// failed, otherwise streamErr.
func (c *Client) execFailure(ctx context.Context, op *operation, streamErr error) error {
	if ctx.Err() != nil {
		return op.unknown(ctx, ctx.Err())
	}
	if state, err := op.peek(ctx); err == nil && state.ended() {
		if err := op.verdict(state); err != nil {
			if strings.Contains(state.Err, "waiting for websockets to connect") {
				return withReason(err, errNotBegun)
			}
			return err
		}
	}
	return streamErr
}

// commandMissing makes err match ErrCommandNotFound if the server says that the command is missing or not executable.
func commandMissing(err error) error {
	var failed *Error
	if !errors.As(err, &failed) {
		return err
	}
	lower := strings.ToLower(failed.Message)
	if !strings.Contains(lower, "command not found") && !strings.Contains(lower, "not executable") {
		return err
	}
	return withReason(err, ErrCommandNotFound)
}

// withReason returns a copy of err that also wraps reason.
func withReason(err, reason error) error {
	var failed *Error
	if !errors.As(err, &failed) {
		return errors.Join(err, reason)
	}
	told := *failed
	told.Err = errors.Join(reason, failed.Err)
	return &told
}
