//go:build linux

package main

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/launcher"
)

// pace delays the start of a program that keeps exiting; see launcher.Pace. The launcher's own time of modification carries the due time from
// one start to the next.
func pace() {
	self, err := os.Stat(launcher.Path)
	if err != nil || isCandidate() {
		return
	}
	wait, next := launcher.Pace(self.ModTime(), time.Now())
	note("record this start", onWritableRoot(func() error { return os.Chtimes(launcher.Path, next, next) }))
	if wait == 0 {
		return
	}
	fmt.Fprintf(os.Stderr, "launcher: the program was restarted several times, and starts again in %s\n", wait.Round(time.Second))
	_ = os.WriteFile(launcher.Waiting, []byte("waiting\n"), 0o644)
	defer os.RemoveAll(launcher.Waiting)
	stop := make(chan os.Signal, 8)
	signal.Notify(stop)
	defer signal.Stop(stop)
	for over := time.After(wait); ; {
		select {
		case <-over:
			return
		case s := <-stop:
			if s != unix.SIGURG && s != unix.SIGCHLD {
				os.Exit(1)
			}
		}
	}
}

// isCandidate asks Incus whether the instance is still behind its health gate. The provider then decides about restarts, and must see each exit.
func isCandidate() bool {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return false
	}
	conn := os.NewFile(uintptr(fd), "incus")
	defer conn.Close()
	if conn.SetDeadline(time.Now().Add(2*time.Second)) != nil || unix.Connect(fd, &unix.SockaddrUnix{Name: "/dev/incus/sock"}) != nil {
		return false
	}
	fmt.Fprint(conn, "GET /1.0/config/user.homelab-ops.phase HTTP/1.0\r\n\r\n")
	answer, _ := io.ReadAll(conn)
	return strings.HasSuffix(strings.TrimSpace(string(answer)), "\r\n\r\ncandidate")
}
