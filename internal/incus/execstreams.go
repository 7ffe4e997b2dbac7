package incus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"
	"golang.org/x/sync/errgroup"
)

const killFor = 3 * time.Second

// execStreams are the websockets of a command: "0" (stdin), "1" (stdout), "2" (stderr) and "control".
type execStreams struct {
	sockets map[string]*websocket.Conn
	stop    context.CancelFunc // cancels reading
	reading context.Context
}

// openStreams opens all websockets of a command. The server starts the command when all are open. The control stream is
// opened first, so that a running command can always be killed.
func (c *Client) openStreams(ctx context.Context, op *operation, secrets map[string]string) (*execStreams, error) {
	// The connections must stay open after ctx ends, so that the command can be killed.
	reading, stop := context.WithCancel(context.WithoutCancel(ctx))
	streams := &execStreams{sockets: map[string]*websocket.Conn{}, stop: stop, reading: reading}
	var guard sync.Mutex
	open := func(fd string) error {
		socket, err := c.dialOperation(ctx, op, secrets[fd])
		if err != nil {
			return err
		}
		guard.Lock()
		defer guard.Unlock()
		streams.sockets[fd] = socket
		return nil
	}
	err := open("control")
	if err == nil {
		var others errgroup.Group
		for _, fd := range []string{"0", "1", "2"} {
			if secrets[fd] != "" { // a terminal has only "0"
				others.Go(func() error { return open(fd) })
			}
		}
		err = others.Wait()
	}
	if err != nil {
		streams.close()
		return nil, err
	}
	return streams, nil
}

// dialOperation opens a websocket of an operation. Its URL contains a secret and must not appear in errors.
func (c *Client) dialOperation(ctx context.Context, op *operation, secret string) (*websocket.Conn, error) {
	k := call{method: http.MethodGet, path: apiPath("operations", op.id, "websocket"), query: url.Values{"secret": {secret}}}
	header := http.Header{}
	c.authorize(header)
	location := c.location(k)
	socket, resp, err := websocket.Dial(ctx, c.link.endpoint.base+location, &websocket.DialOptions{ //nolint:bodyclose // Dial takes care of it
		HTTPClient: c.link.http, HTTPHeader: header,
		// Don't answer pings. The server ignores pongs, and sending one just after the command exits would fail and lose the remaining output.
		OnPingReceived: func(context.Context, []byte) bool { return false },
	})
	if err != nil {
		fail := &Error{Kind: ErrUnreachable, Method: k.method, Path: withoutSecrets(location), Message: "could not open the command's stream: connection failed"}
		if resp != nil && resp.StatusCode != http.StatusSwitchingProtocols {
			fail.Status = resp.StatusCode
			fail.Message = "could not open the command's stream: " + resp.Status
			fail.Kind = kindOf(resp.StatusCode, "")
			if resp.StatusCode == http.StatusNotFound {
				fail.Err = errNotBegun // without this stream, the server can't have started the command
			}
		}
		return nil, fail
	}
	socket.SetReadLimit(-1) // callers limit the output
	return socket, nil
}

// run sends the input and reads the output until both output streams end or ctx is cancelled.
func (s *execStreams) run(ctx context.Context, stdin io.Reader, stdout io.Writer) (ExecResult, error) {
	unhook := context.AfterFunc(ctx, s.kill)
	defer unhook()

	var result ExecResult
	var outErr, errErr error
	var outputs, others sync.WaitGroup
	outputs.Go(func() {
		if stdout == nil {
			result.Stdout, outErr = s.collect("1")
		} else {
			outErr = s.each("1", func(data []byte) error { _, err := stdout.Write(data); return err })
		}
	})
	outputs.Go(func() { result.Stderr, errErr = s.collect("2") })
	others.Go(func() { s.feed(stdin) })
	others.Go(func() { s.drain("control") })
	outputs.Wait()
	err := errors.Join(outErr, errErr)
	if err != nil {
		s.kill() // the command's output can't be read any more
	}
	s.stop()
	others.Wait()
	return result, err
}

// collect reads a stream to the end and keeps the first maxOutput bytes.
func (s *execStreams) collect(fd string) ([]byte, error) {
	var kept bytes.Buffer
	err := s.each(fd, func(data []byte) error {
		kept.Write(data[:min(len(data), maxOutput-kept.Len())])
		return nil
	})
	return kept.Bytes(), err
}

// drain reads and discards a stream that contains only pings. Without a reader the connection would block.
func (s *execStreams) drain(fd string) { _ = s.each(fd, func([]byte) error { return nil }) }

// each passes every chunk of a stream to the callback. The server ends a stream with an empty text message; it is an error if the
// connection breaks before that.
func (s *execStreams) each(fd string, take func(data []byte) error) error {
	for {
		kind, data, err := s.sockets[fd].Read(s.reading)
		switch {
		case err == nil && kind == websocket.MessageText && len(data) == 0, websocket.CloseStatus(err) == websocket.StatusNormalClosure:
			return nil
		case err != nil:
			return err
		}
		if err := take(data); err != nil {
			return err
		}
	}
}

// feed writes the data to the command's stdin, then closes stdin.
func (s *execStreams) feed(stdin io.Reader) {
	socket := s.sockets["0"]
	// A write fails if the command has ended or doesn't read.
	_, _ = io.Copy(input{s}, stdin)
	_ = socket.Write(s.reading, websocket.MessageText, nil)
}

// input is the stdin of a command.
type input struct{ *execStreams }

func (i input) Write(data []byte) (n int, err error) {
	for part := range slices.Chunk(data, 32<<10) {
		if err := i.sockets["0"].Write(i.reading, websocket.MessageBinary, part); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// kill tries to kill the command and ends all streams.
func (s *execStreams) kill() {
	ctx, cancel := context.WithTimeout(s.reading, killFor)
	defer cancel()
	signal, _ := json.Marshal(map[string]any{"command": "signal", "signal": 9})
	_ = s.sockets["control"].Write(ctx, websocket.MessageText, signal)
	s.stop()
}

// close closes the connections without a closing handshake, since a dead server would not respond to it.
func (s *execStreams) close() {
	s.stop()
	for _, socket := range s.sockets {
		_ = socket.CloseNow()
	}
}
