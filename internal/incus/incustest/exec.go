package incustest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/link"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// Command is a command to run in an instance.
type Command struct {
	Launcher    *launcher.Settings // set if the launcher runs the command
	Instance    string
	Command     []string
	Environment map[string]string
	User        uint32
	Group       uint32
	Cwd         string
	Stdin       []byte
}

// Streams are the input and output of a running command. They must not be used after it has ended.
type Streams struct {
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	// Drop closes the streams as if the client's connection had broken. The command is not notified.
	Drop func()
}

// execution is a command that starts when the client has opened its streams.
type execution struct {
	command Command
	owner   key
	secrets map[string]string // secret of each stream
	drop    bool

	mu      sync.Mutex
	sockets map[string]*websocket.Conn
	ready   chan struct{} // closed when the last stream is open
}

func (s *Server) postExec(r *http.Request) (reply, error) {
	var post struct {
		Command          []string          `json:"command"`
		Environment      map[string]string `json:"environment"`
		WaitForWebsocket bool              `json:"wait-for-websocket"`
		User             uint32            `json:"user"`
		Group            uint32            `json:"group"`
		Cwd              string            `json:"cwd"`
	}
	if err := read(r, &post); err != nil {
		return nil, err
	}
	name := r.PathValue("name")
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.find(projectOf(r), name)
	if err != nil {
		return nil, err
	}
	switch {
	case i.Status == incus.StatusFrozen:
		return nil, fail(http.StatusBadRequest, "Instance is frozen")
	case !i.Running():
		return nil, fail(http.StatusBadRequest, "Instance is not running")
	case !post.WaitForWebsocket:
		return nil, fail(http.StatusBadRequest, "this server runs commands over websockets only")
	}
	settings, launched := launcher.Parse(i.Config[launcher.Key])
	var as *launcher.Settings
	if launched && len(post.Command) > 2 && post.Command[0] == launcher.Path && post.Command[1] == launcher.Exec {
		post.Command, as = post.Command[2:], &settings
	}
	if settings.TakesTurns && len(post.Command) > 3 && post.Command[0] == launcher.Path && post.Command[1] == launcher.Check {
		post.Command, as = post.Command[3:], &settings
	}
	op := s.newOperation("websocket", "Executing command", "/1.0/instances/"+name)
	op.exec = &execution{
		owner:   key{projectOf(r), name},
		command: Command{Instance: name, Command: post.Command, Environment: post.Environment, User: post.User, Group: post.Group, Cwd: post.Cwd, Launcher: as},
		secrets: map[string]string{"0": newID(), "1": newID(), "2": newID(), "control": newID()},
		sockets: map[string]*websocket.Conn{}, ready: make(chan struct{}), drop: scriptedOf(r).dropWebsocket,
	}
	op.metadata = map[string]any{"command": post.Command, "environment": post.Environment, "interactive": false, "fds": op.exec.secrets}
	s.spawn(func() { s.execute(op) })
	return begun{op.view()}, nil
}

// operationWebsocket opens a stream of a command.
func (s *Server) operationWebsocket(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	op, err := s.findOperation(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	if op.exec != nil {
		for stream, secret := range op.exec.secrets {
			if secret == r.URL.Query().Get("secret") {
				return upgrade{exec: op.exec, stream: stream, r: r, stopped: s.stopped, done: op.done}, nil
			}
		}
	}
	return nil, fail(http.StatusForbidden, "not authorized")
}

type upgrade struct {
	exec          *execution
	stream        string
	r             *http.Request
	stopped, done chan struct{}
}

func (u upgrade) write(w http.ResponseWriter) {
	socket, err := websocket.Accept(w, u.r, nil)
	if err != nil {
		return // Accept has sent the response
	}
	defer func() { _ = socket.CloseNow() }() // also if the command never starts, because another stream is late
	socket.SetReadLimit(-1)
	u.exec.mu.Lock()
	u.exec.sockets[u.stream] = socket
	if len(u.exec.sockets) == len(u.exec.secrets) {
		close(u.exec.ready)
	}
	u.exec.mu.Unlock()
	select {
	case <-u.done:
	case <-u.stopped:
	}
}

// execute runs a command once its streams are open.
func (s *Server) execute(op *operation) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	timer := time.NewTimer(5 * time.Second)
	defer timer.Stop()
	select {
	case <-op.exec.ready:
	case <-timer.C:
		s.end(op, nil, fail(http.StatusInternalServerError, "Timed out waiting for websockets to connect"))
		return
	case <-s.stopped:
		s.end(op, nil, fail(http.StatusInternalServerError, "Daemon is shutting down"))
		return
	}
	s.mu.Lock()
	i, err := s.find(op.exec.owner.project, op.exec.owner.name)
	if err == nil && !i.Running() {
		err = fail(http.StatusBadRequest, "Instance is not running")
	}
	var died chan struct{}
	if err == nil {
		died = i.died
	}
	s.mu.Unlock()
	sockets := op.exec.sockets
	var background sync.WaitGroup
	background.Go(func() {
		select {
		case <-s.stopped:
			cancel()
		case <-died:
			cancel()
		case <-ctx.Done():
		}
	})
	background.Go(func() { awaitKill(ctx, sockets["control"]); cancel() })
	defer func() {
		cancel()
		for _, socket := range sockets {
			_ = socket.CloseNow()
		}
		background.Wait()
	}()
	if err != nil {
		s.end(op, nil, err)
		return
	}

	dropped := false
	streams := Streams{
		Stdin: &input{ctx: ctx, socket: sockets["0"]}, Stdout: output{ctx, sockets["1"]}, Stderr: output{ctx, sockets["2"]},
		Drop: func() {
			dropped = true
			for _, name := range []string{"0", "1", "2"} {
				_ = sockets[name].CloseNow()
			}
		},
	}
	if op.exec.drop {
		_, _ = streams.Stdout.Write([]byte("?"))
		streams.Drop()
	}
	code, err := s.command(ctx, op.exec.command, streams)
	switch {
	case errors.Is(err, incus.ErrCommandNotFound):
		s.end(op, nil, fail(http.StatusBadRequest, "Command not found"))
		return
	case err != nil && ctx.Err() == nil:
		s.end(op, nil, err)
		return
	case ctx.Err() != nil:
		code = 137 // killed
	}
	if !dropped {
		// ctx is already cancelled if the command was killed.
		last, done := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer done()
		_ = sockets["1"].Write(last, websocket.MessageText, nil)
		_ = sockets["2"].Write(last, websocket.MessageText, nil)
	}
	s.end(op, map[string]any{"command": op.exec.command.Command, "fds": op.exec.secrets, "interactive": false, "output": nil, "return": code}, nil)
}

// command runs a command with OnRun if it is set, otherwise with OnExec.
func (s *Server) command(ctx context.Context, command Command, streams Streams) (int, error) {
	if c := command.Command; len(c) == 3 && c[0] == launcher.Path && c[1] == launcher.Connect {
		if to, err := netip.ParseAddrPort(c[2]); err == nil && s.OnConnect != nil {
			conn, err := s.OnConnect(command.Instance, to.Addr().String(), int(to.Port()))
			if err != nil {
				return launcher.NoAnswer, nil
			}
			_ = conn.Close()
		}
		return 0, nil
	}
	if c := command.Command; len(c) == 3 && c[0] == launcher.Path && c[1] == launcher.Drain {
		_, err := fmt.Fprintln(streams.Stdout, s.OpenRequests)
		return 0, err
	}
	if c := command.Command; len(c) == 2 && c[0] == link.Program {
		return 0, s.runLink(command.Instance, c[1], streams)
	}
	if c := command.Command; len(c) == 3 && c[0] == launcher.Toolbox && c[1] == launcher.Enter {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.instanceNamed(command.Instance).entered = true
		return 0, nil
	}
	if s.OnRun != nil {
		return s.OnRun(ctx, command, streams)
	}
	if isTunnel := slices.Contains(command.Command, "tunnel"); !isTunnel { // the input of a tunnel to a port would end only with its timeout
		command.Stdin, _ = io.ReadAll(streams.Stdin)
	}
	var result incus.ExecResult
	if s.OnExec != nil {
		var err error
		if result, err = s.OnExec(ctx, command); err != nil {
			return 0, err
		}
	}
	_, _ = streams.Stdout.Write(result.Stdout)
	_, _ = streams.Stderr.Write(result.Stderr)
	return result.ExitCode, nil
}

// input is the standard input of a command. An empty text message ends it.
type input struct {
	ctx    context.Context
	socket *websocket.Conn
	rest   []byte
	end    error
}

func (i *input) Read(p []byte) (int, error) {
	for len(i.rest) == 0 && i.end == nil {
		kind, data, err := i.socket.Read(i.ctx)
		if err != nil || (kind == websocket.MessageText && len(data) == 0) {
			i.end = io.EOF
		}
		i.rest = data
	}
	n := copy(p, i.rest)
	i.rest = i.rest[n:]
	if n == 0 && len(p) > 0 {
		return 0, i.end
	}
	return n, nil
}

// output is an output stream of a command.
type output struct {
	ctx    context.Context
	socket *websocket.Conn
}

func (o output) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if err := o.socket.Write(o.ctx, websocket.MessageBinary, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// awaitKill returns when the client kills the command or disconnects.
func awaitKill(ctx context.Context, control *websocket.Conn) {
	for {
		_, data, err := control.Read(ctx)
		if err != nil {
			return
		}
		var message struct {
			Command string `json:"command"`
			Signal  int    `json:"signal"`
		}
		if json.Unmarshal(data, &message) == nil && message.Command == "signal" && message.Signal == 9 {
			return
		}
	}
}

// postPortForward connects the client to a port of an instance.
func (s *Server) postPortForward(r *http.Request) (reply, error) {
	var post struct {
		Address string `json:"address"`
		Port    int    `json:"port"`
	}
	if s.OnConnect == nil {
		return nil, fail(http.StatusNotFound, "not found")
	}
	if r.Header.Get("Upgrade") != "tcp" {
		return nil, fail(http.StatusBadRequest, "Missing or invalid upgrade header")
	}
	if err := read(r, &post); err != nil {
		return nil, err
	}
	s.mu.Lock()
	i, err := s.find(projectOf(r), r.PathValue("name"))
	if err == nil && !i.Running() {
		err = fail(http.StatusBadRequest, "Instance is not running")
	}
	s.mu.Unlock()
	if err != nil {
		return nil, err
	}
	conn, err := s.OnConnect(r.PathValue("name"), orDefault(post.Address, "127.0.0.1"), post.Port)
	if err != nil {
		return nil, fail(http.StatusInternalServerError, "Failed getting instance port forward connection: "+err.Error())
	}
	return tunnel{s: s, conn: conn}, nil
}

type tunnel struct {
	s    *Server
	conn net.Conn
}

func (u tunnel) write(w http.ResponseWriter) {
	client, buffered, err := hijack(w, "tcp")
	if err != nil {
		_ = u.conn.Close()
		return
	}
	ended := make(chan struct{}, 2)
	u.s.spawn(func() { _, _ = io.Copy(client, u.conn); ended <- struct{}{} })
	u.s.spawn(func() { _, _ = io.Copy(u.conn, buffered); ended <- struct{}{} })
	select {
	case <-ended:
	case <-u.s.stopped:
	}
	_ = client.Close()
	_ = u.conn.Close()
}

// hijack answers an upgrade request and returns its connection.
func hijack(w http.ResponseWriter, protocol string) (net.Conn, io.Reader, error) {
	client, buffered, err := http.NewResponseController(w).Hijack()
	if err == nil {
		_, err = io.WriteString(client, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: "+protocol+"\r\nConnection: Upgrade\r\n\r\n")
	}
	return client, buffered, err
}
