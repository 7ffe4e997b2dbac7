//go:build linux

package main

import (
	"bytes"
	"errors"
	"os"
	"os/signal"
	"path"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// all stands for all other processes of the container, in kill and wait.
const all = -1

// supervisor is process 1. It passes signals on, and reaps orphans.
type supervisor struct {
	signals chan os.Signal
	status  int                     // of the process that has ended last, as a shell shows it
	passed  map[syscall.Signal]bool // the signals that it has passed on
}

// supervise runs a command as a child, until that ends.
func supervise(command []string) (*supervisor, error) {
	s := &supervisor{signals: make(chan os.Signal, 256), passed: map[syscall.Signal]bool{}}
	signal.Notify(s.signals)
	return s, execute(command, func(path string, command []string) error {
		child, err := syscall.ForkExec(path, command, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}})
		if err == nil {
			s.await(child)
		}
		return err
	})
}

// await passes signals on to a process, or to all, until it has ended.
func (s *supervisor) await(process int) {
	for !s.reap(process) {
		if one := (<-s.signals).(syscall.Signal); one != unix.SIGCHLD && one != unix.SIGURG { // Go sends itself SIGURG
			s.passed[one] = unix.Kill(process, one) == nil
		}
	}
}

// reap collects the processes that have ended. It reports whether the awaited one is among them, or none is left.
func (s *supervisor) reap(awaited int) bool {
	for {
		var result unix.WaitStatus
		pid, err := unix.Wait4(all, &result, unix.WNOHANG, nil)
		if pid <= 0 {
			return errors.Is(err, unix.ECHILD) || (awaited == all && !hasOtherChildren())
		}
		s.status = result.ExitStatus()
		if result.Signaled() {
			s.status = 128 + int(result.Signal())
		}
		if pid == awaited {
			return true
		}
	}
}

// hasOtherChildren reports whether process 1 has a child that is no part of the launcher.
func hasOtherChildren() bool {
	files, _ := filepath.Glob("/proc/[0-9]*/status")
	return slices.ContainsFunc(files, func(file string) bool {
		status, _ := os.ReadFile(file) // the process may have ended
		isOurs := bytes.HasPrefix(status, []byte("Name:\t"+path.Base(launcher.Path)+"\n"))
		return bytes.Contains(status, []byte("\nPPid:\t1\n")) && !isOurs
	})
}

func runAsInit(command []string, daemon bool) error {
	s, err := supervise(command)
	if err != nil {
		return err
	}
	if daemon && s.status == 0 && len(s.passed) == 0 {
		s.await(all)
	}
	os.Exit(s.status)
	return nil
}

// restartOnFailure reboots the container if its program fails, unless it was asked to stop. Incus restarts a launcher that is killed.
func restartOnFailure(command []string, stopSignal string) error {
	s, err := supervise(command)
	if err != nil {
		return err
	}
	stop := unix.SignalNum(stopSignal) // 0 for a real-time signal
	asked := s.passed[stop] || (stop == 0 && len(s.passed) > 0)

	switch {
	case asked:
	case s.status == 0 && isRestartable():
		s.complete()
	case s.status != 0 && !isCandidate():
		note("restart the container", unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART))
	}
	os.Exit(s.status)
	return nil
}
