//go:build linux

package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/launcher"
)

// This file runs a health check once.

const (
	// keptOutput is how many bytes of a check's output go into the log.
	keptOutput = 1 << 10
	// maxOutput is how much a check may print. After that, it is blocked until its timeout.
	maxOutput = 16 << 20
)

type result struct {
	passed bool
	output string
	took   time.Duration
}

// check runs the probes until one fails. It counts their time in ticks, so a freeze of the container takes only one.
func check(s launcher.Settings, w launcher.Watch) result {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	done := make(chan result, 1)
	go func() {
		r := result{passed: true}
		for n := 0; n < len(w.Probes) && r.passed; n++ {
			r = probe(ctx, s, w.Probes[n])
		}
		done <- r
	}()

	tick := min(w.Timeout/4, time.Second)
	for took := time.Duration(0); took < w.Timeout && tick > 0; took += tick {
		select {
		case r := <-done:
			r.took = took
			return r
		case <-time.After(tick):
		}
	}

	stop()
	return result{output: fmt.Sprintf("the check did not finish within %s", w.Timeout), took: w.Timeout}
}

func probe(ctx context.Context, s launcher.Settings, p launcher.Probe) result {
	switch {
	case p.Get != nil:
		return resultOf(get(ctx, *p.Get))
	case p.Listens != 0:
		return resultOf(listens(ctx, p.Listens))
	case p.Healthcheck:
		return runCommand(ctx, s.Healthcheck)
	}
	return runCommand(ctx, p.Command)
}

func resultOf(err error) result {
	if err != nil {
		return result{output: err.Error()}
	}
	return result{passed: true}
}

// runCommand runs a command like the main process, and ends all that it leaves behind.
func runCommand(ctx context.Context, command []string) result {
	ours, theirs, err := os.Pipe()
	if err != nil {
		return resultOf(err)
	}
	defer ours.Close()

	process := exec.CommandContext(ctx, launcher.Path, append([]string{launcher.Exec}, command...)...)
	process.Stdout = theirs
	process.Stderr = theirs
	process.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	running.Lock()
	defer running.Unlock()
	if err := errors.Join(process.Start(), theirs.Close()); err != nil {
		return resultOf(err)
	}

	printed := make(chan string, 1)
	go func() {
		head, _ := io.ReadAll(io.LimitReader(ours, keptOutput))
		_, _ = io.CopyN(io.Discard, ours, maxOutput)
		printed <- strings.Join(strings.Fields(string(head)), " ")
	}()
	err = process.Wait()
	_ = unix.Kill(-process.Process.Pid, unix.SIGKILL) // its group is usually empty
	_ = ours.SetReadDeadline(time.Now().Add(pause))   // a daemon may keep the pipe open
	output := <-printed
	reapOrphans()

	if err != nil {
		return result{output: strings.TrimSuffix(err.Error()+": "+output, ": ")}
	}
	return result{passed: true, output: output}
}

// running keeps the end of a check that has timed out from reaping the process of the next one.
var running sync.Mutex

func reapOrphans() {
	for {
		if pid, _ := unix.Wait4(all, nil, unix.WNOHANG, nil); pid <= 0 {
			return
		}
	}
}

// listens looks at the sockets, because databases log each connection that doesn't log in. It connects only if the kernel doesn't list them.
func listens(ctx context.Context, port int) error {
	listeners, err := readSockets(listening)
	if err != nil {
		conn, err := dialSelf(ctx, port)
		if err != nil {
			return err
		}
		return conn.Close()
	}

	if !slices.ContainsFunc(listeners, func(s socket) bool { return s.port == port }) {
		return fmt.Errorf("nothing listens on port %d", port)
	}
	return nil
}

// dialSelf prefers the address that clients use.
func dialSelf(ctx context.Context, port int) (net.Conn, error) {
	var dialer net.Dialer
	if own := addressOf("eth0").Addr(); own.IsValid() {
		if conn, err := dialer.DialContext(ctx, "tcp", netip.AddrPortFrom(own, uint16(port)).String()); err == nil {
			return conn, nil
		}
	}
	return dialer.DialContext(ctx, "tcp", "127.0.0.1:"+strconv.Itoa(port))
}

// get sends a request without net/http, which is larger than the launcher.
func get(ctx context.Context, r launcher.Request) error {
	conn, err := dialSelf(ctx, r.Port)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	host := cmp.Or(r.Host, conn.RemoteAddr().String())
	fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nUser-Agent: homelabops-health\r\nConnection: close\r\n\r\n", r.Target, host)

	lines := bufio.NewScanner(io.LimitReader(conn, 64<<10))
	status := 0
	for status < 200 && lines.Scan() { // an interim response may come first
		status = statusOf(lines.Text())
	}
	_ = conn.SetReadDeadline(time.Now().Add(pause))
	_, _ = io.CopyN(io.Discard, conn, maxOutput) // servers log a client that leaves early

	switch {
	case status == 0:
		return fmt.Errorf("GET %s got no answer", r.Target)
	case !r.Accepts(status):
		return fmt.Errorf("GET %s got the status %d", r.Target, status)
	}
	return nil
}
