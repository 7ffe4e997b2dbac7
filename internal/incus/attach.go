package incus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"
)

// Window is the size of a terminal.
type Window struct{ Width, Height int }

// Console holds the user's input and output streams for an interactive command.
type Console struct {
	In       io.Reader // a pending Read may continue after the command has ended
	Out, Err io.Writer
	// Window returns the current terminal size. If it is set, the command gets a terminal, and all output goes to Out.
	Window func() Window
}

// AttachInstance runs an interactive command in an instance, connected to console, and returns its exit code. The exit code is also valid if the error is
// ErrCommandNotFound.
func (c *Client) AttachInstance(ctx context.Context, name string, post ExecPost, console Console) (int, error) {
	outputs := map[string]io.Writer{"1": console.Out, "2": console.Err}
	if console.Window != nil {
		post.terminal = console.Window()
		outputs = map[string]io.Writer{"0": console.Out}
	}
	op, streams, err := c.startExec(ctx, name, post)
	if err != nil {
		return 0, err
	}
	defer streams.close()
	defer context.AfterFunc(ctx, streams.kill)()

	// Incus forgets an operation five seconds after its end, and a slow reader may need much longer for the rest of the output.
	watching, stopWatching := context.WithCancel(ctx)
	defer stopWatching()
	go op.result(watching) //nolint:errcheck // the operation keeps its final state for exitCode

	go streams.feed(console.In)
	go streams.drain("control")
	if console.Window != nil {
		go streams.forwardResizes(post.terminal, console.Window)
	}

	var copies errgroup.Group
	failures := make(chan error, len(outputs))
	for fd, to := range outputs {
		copies.Go(func() error {
			return streams.each(fd, func(data []byte) error {
				_, err := to.Write(data)
				if err != nil {
					failures <- err
					streams.kill()
				}
				return err
			})
		})
	}

	switch err := copies.Wait(); {
	case len(failures) > 0:
		return 0, <-failures
	case err != nil:
		return 0, cutOff(ctx, op, err)
	case console.Window != nil: // Incus 7.0.2 only ends the operation once the terminal's input is closed
		_ = streams.sockets["0"].CloseNow()
	}

	code, err := op.exitCode(ctx)
	if errors.Is(err, ErrCommandNotFound) {
		var ended struct{ Return int }
		state, _ := op.result(ctx)
		_ = json.Unmarshal(state.Metadata, &ended) // on failure, err alone is informative enough
		code = ended.Return
	}
	return code, err
}

// forwardResizes sends changes of the terminal size to the command. It polls the size, because Windows has no signal for a resize.
func (s *execStreams) forwardResizes(last Window, currentSize func() Window) {
	for s.reading.Err() == nil {
		pauseUntil(s.reading, time.Now().Add(200*time.Millisecond))
		now := currentSize()
		if now == last {
			continue
		}

		last = now
		message := fmt.Appendf(nil, `{"command": "window-resize", "args": {"width": "%d", "height": "%d"}}`, now.Width, now.Height)
		_ = s.sockets["control"].Write(s.reading, websocket.MessageText, message) // the command may have ended
	}
}
