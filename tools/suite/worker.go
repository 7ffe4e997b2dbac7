package main

import (
	"context"
	"errors"
	"io"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"
)

// Worker runs commands where a server can be reached: in its namespaces, and with its variables.
type Worker struct{ ctx context.Context }

// Command is a command and the file for its output.
type Command struct {
	Arguments []string
	Log       string
}

// Run runs a command. If the suite ends first, it ends the command's process group.
func (w Worker) Run(c Command, _ *bool) error {
	log := must(os.Create(c.Log))
	defer log.Close()
	cmd := exec.CommandContext(w.ctx, c.Arguments[0], c.Arguments[1:]...)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = 20 * time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	return cmd.Run()
}

// work serves the suite at the other end of a socket until that closes it or dies.
func work(socket string) {
	conn := must(net.Dial("unix", socket))
	ctx, stop := context.WithCancel(context.Background())
	requests, received := io.Pipe()
	go func() {
		_, err := io.Copy(received, conn)
		stop()
		received.CloseWithError(err)
	}()
	check(rpc.Register(Worker{ctx}))
	rpc.ServeConn(struct {
		io.Reader
		io.WriteCloser
	}{requests, conn})
}

// start sets up a server, and returns its worker. When ctx ends, the server is deleted, and then ended is called.
func (s server) start(ctx context.Context, folder string, ended func()) (*rpc.Client, error) {
	socket := filepath.Join(folder, s.name+".socket")
	listener := must(net.Listen("unix", socket))
	arguments := append(s.setup[:len(s.setup):len(s.setup)], filepath.Join(folder, "suite"), "worker", socket)
	cmd := exec.Command(arguments[0], arguments[1:]...)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check(cmd.Start())
	go func() {
		_ = cmd.Wait() // it has printed its error
		_ = listener.Close()
		ended()
	}()
	ready := context.AfterFunc(ctx, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) })
	conn, err := listener.Accept()
	if ready(); err != nil {
		return nil, errors.New("could not set up the server " + s.name)
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	return rpc.NewClient(conn), nil
}
