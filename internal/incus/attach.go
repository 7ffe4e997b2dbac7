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

// Console is the user's end of a command.
type Console struct {
	In       io.Reader // a read may outlast the command
	Out, Err io.Writer
	// Window returns the present size. If it is set, the command gets a terminal, and all output goes to Out.
	Window func() Window
}

// AttachInstance is ExecInstance for a command with which a user talks. It returns the exit code, also with ErrCommandNotFound.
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

	go streams.feed(console.In)
	go streams.drain("control")
	if console.Window != nil {
		go streams.followWindow(post.terminal, console.Window)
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
	case console.Window != nil: // Incus 7.0.2 ends the operation only after the terminal's input
		_ = streams.sockets["0"].CloseNow()
	}

	code, err := op.exitCode(ctx)
	if errors.Is(err, ErrCommandNotFound) {
		var ended struct{ Return int }
		state, _ := op.peek(ctx)
		_ = json.Unmarshal(state.Metadata, &ended) // the error tells enough
		code = ended.Return
	}
	return code, err
}

// followWindow polls, because Windows has no signal for a new size.
func (s *execStreams) followWindow(last Window, present func() Window) {
	for s.reading.Err() == nil {
		pauseUntil(s.reading, time.Now().Add(200*time.Millisecond))
		now := present()
		if now == last {
			continue
		}

		last = now
		message := fmt.Appendf(nil, `{"command": "window-resize", "args": {"width": "%d", "height": "%d"}}`, now.Width, now.Height)
		_ = s.sockets["control"].Write(s.reading, websocket.MessageText, message) // the command may have ended
	}
}
