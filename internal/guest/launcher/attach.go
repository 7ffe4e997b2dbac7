//go:build linux

package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// `homelabops run` starts its command through `incus exec`, so that the command has the user's terminal. The process that Incus starts, the client, first
// asks process 1 for permission, and keeps that connection open. Incus kills the client if the user's connection breaks, so process 1 notices that too.
//
// The client sends the kind of its run, gets an empty line or the reason for a refusal, and finally sends the command's exit status.

const (
	runSocket = launcher.Folder + "/run"
	// attachTimeout is how long a client and a one-off container wait for each other.
	attachTimeout = time.Minute
)

// The kinds of runs.
const (
	ownProgram   = "program"
	otherCommand = "command"
)

// attach is the main function of the client. It never returns.
func attach(s launcher.Settings, arguments []string) {
	kind := otherCommand
	if len(arguments) == 0 {
		kind = ownProgram
	}
	conn, err := requestRun(kind)
	if err != nil {
		fmt.Fprintln(os.Stderr, "Error:", err)
		os.Exit(launcher.NotRun)
	}

	// In the foreground of the terminal, only the command gets the signals of keys such as Ctrl-C.
	_, noTerminal := unix.IoctlGetTermios(unix.Stdin, unix.TCGETS)
	child, err := superviseWith(commandOfRun(s, arguments), &syscall.SysProcAttr{Foreground: noTerminal == nil})
	if err != nil {
		warnOnError("start the command", err)
		os.Exit(launcher.NotRun)
	}
	fmt.Fprintln(conn, child.exitStatus)
	os.Exit(child.exitStatus)
}

// commandOfRun returns the command line that starts a run as the program's user. It leaves out an entrypoint that works only as process 1, such as the
// /init of s6-overlay.
func commandOfRun(s launcher.Settings, arguments []string) []string {
	entrypoint := s.Command[:s.EntrypointWords]
	if len(arguments) == 0 {
		arguments = s.Command[s.EntrypointWords:]
	}
	if len(arguments) > 0 && launcher.NeedsProcess1(entrypoint, lookupIn(s.Dir)) {
		entrypoint = nil
	}
	return slices.Concat([]string{launcher.Path, launcher.Exec}, entrypoint, arguments)
}

// requestRun waits until process 1 has prepared the container, and returns the connection if the run may begin.
func requestRun(kind string) (net.Conn, error) {
	conn, err := net.Dial("unix", runSocket)
	for end := time.Now().Add(attachTimeout); err != nil; conn, err = net.Dial("unix", runSocket) {
		if time.Now().After(end) {
			reason, _ := os.ReadFile(launcher.WaitingFile)
			return nil, fmt.Errorf("after a minute, the container still waits for its %s", cmp.Or(strings.TrimSpace(string(reason)), "start"))
		}
		time.Sleep(2 * time.Millisecond)
	}

	fmt.Fprintln(conn, kind)
	refusal, err := bufio.NewReader(conn).ReadString('\n')
	if refusal = strings.TrimSpace(refusal); refusal != "" {
		return nil, errors.New(refusal)
	}
	return conn, err
}

// runRequest is a client, as process 1 sees it.
type runRequest struct {
	net.Conn
	kind string
}

// acceptRunRequests listens for clients. Only root can connect.
func acceptRunRequests() (<-chan runRequest, error) {
	listener, err := net.Listen("unix", runSocket)
	if err != nil {
		return nil, err
	}

	requests := make(chan runRequest)
	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			r := runRequest{Conn: conn}
			_, _ = fmt.Fscanln(conn, &r.kind) // if the client is gone, admit notices that
			requests <- r
		}
	}()
	return requests, os.Chmod(runSocket, 0o600)
}

// refuse tells the client why its run can't begin, and waits until it has exited.
func (r runRequest) refuse(reason string) {
	fmt.Fprintln(r, strings.ReplaceAll(reason, "\n", "; "))
	r.awaitExit()
}

// abandoned is the result of a run whose client was killed.
const abandoned = -1

// admit lets the run begin, and returns its exit status or abandoned.
func (r runRequest) admit() (status int) {
	fmt.Fprintln(r)
	if _, err := fmt.Fscanln(r, &status); err != nil {
		status = abandoned
	}
	r.awaitExit()
	return status
}

func (r runRequest) awaitExit() {
	_, _ = io.Copy(io.Discard, r)
	_ = r.Close()
}
