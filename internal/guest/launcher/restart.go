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

// pace delays the start of a program that keeps exiting; see launcher.StartDelay. The launcher's own time of modification carries the due time from
// one start to the next.
func pace() {
	self, err := os.Stat(launcher.Path)
	if err != nil || isCandidate() {
		return
	}
	wait, next := launcher.StartDelay(self.ModTime(), time.Now())
	note("record this start", onWritableRoot(func() error { return os.Chtimes(launcher.Path, next, next) }))
	if wait == 0 {
		return
	}
	fmt.Fprintln(os.Stderr, launcher.PauseNotice+wait.Round(time.Second).String())
	_ = os.WriteFile(launcher.Waiting, []byte("waiting\n"), 0o644)
	defer os.RemoveAll(launcher.Waiting)
	sleepUnlessStopped(wait)
}

// sleepUnlessStopped ends the launcher at any signal with which Incus may stop the instance.
func sleepUnlessStopped(wait time.Duration) {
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

// stopAndReboot gives process 1 the time to end, after which Incus restarts the container. Without a signal, it reboots at once.
func stopAndReboot(stopSignal string, limit time.Duration) error {
	if number := signalNumber(stopSignal); number != 0 && unix.Kill(1, number) == nil {
		time.Sleep(limit)
	}
	return unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
}

// signalNumber reads a signal as LXC does. It returns 0 for an unknown one.
func signalNumber(name string) unix.Signal {
	for prefix, base := range map[string]int{"": 0, "SIGRTMIN": 34, "SIGRTMAX": 64} {
		rest, has := strings.CutPrefix(name, prefix)
		if offset, err := strconv.Atoi(rest); has && err == nil {
			return unix.Signal(base + offset)
		}
	}
	return unix.SignalNum(name)
}
