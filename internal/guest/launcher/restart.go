//go:build linux

package main

import (
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// delayCrashLoop delays the start of a program that keeps exiting, because Incus stops restarting an instance that exits too often. A candidate (a new
// instance in its health gate) is not delayed. The timestamp of the rate limiter, launcher.StartDelay, has to survive restarts, so it is stored as the
// modification time of the launcher's executable.
func delayCrashLoop() {
	self, err := os.Stat(launcher.Path)
	if err != nil || isCandidate() {
		return
	}

	wait, next := launcher.StartDelay(self.ModTime(), time.Now())
	warnOnError("record this start", onWritableRoot(func() error { return os.Chtimes(launcher.Path, next, next) }))
	if wait == 0 {
		return
	}

	fmt.Fprintln(os.Stderr, launcher.PauseNotice+wait.Round(time.Second).String())
	_ = os.WriteFile(launcher.WaitingFile, []byte("waiting\n"), 0o644)
	defer os.RemoveAll(launcher.WaitingFile)
	sleepUnlessStopped(wait)
}

// sleepUnlessStopped sleeps for the given time, but exits the launcher on any signal that Incus may use to stop the instance.
func sleepUnlessStopped(wait time.Duration) {
	stop := make(chan os.Signal, 8)
	signal.Notify(stop)
	defer signal.Stop(stop)
	for over := time.After(wait); ; {
		select {
		case <-over:
			return
		case s := <-stop:
			if s != unix.SIGURG && s != unix.SIGCHLD { // these two come from the Go runtime and from exiting children
				os.Exit(1)
			}
		}
	}
}

// stopAndReboot restarts the container. It sends stopSignal to process 1, after whose exit Incus restarts the container, and forces a reboot if that hasn't
// happened within timeout. Without a valid signal, it reboots at once.
func stopAndReboot(stopSignal string, timeout time.Duration) error {
	if number := signalNumber(stopSignal); number != 0 && unix.Kill(1, number) == nil {
		time.Sleep(timeout)
	}
	return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
}

// signalNumber parses a signal as LXC does, such as "15", "SIGTERM" or "SIGRTMIN+3". It returns 0 for an unknown signal.
func signalNumber(name string) unix.Signal {
	for prefix, base := range map[string]int{"": 0, "SIGRTMIN": 34, "SIGRTMAX": 64} {
		rest, has := strings.CutPrefix(name, prefix)
		if offset, err := strconv.Atoi(rest); has && err == nil {
			return unix.Signal(base + offset)
		}
	}
	return unix.SignalNum(name)
}
