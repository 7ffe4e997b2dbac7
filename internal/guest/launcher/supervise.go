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

// Normally, the launcher replaces itself with the program. This file covers the cases in which the launcher stays and runs the program as its child, such
// as Compose's `init: true` and `restart: on-failure`.

// allProcesses is the process ID that means every other process for kill(2), and any child for wait(2).
const allProcesses = -1

// supervisor acts as the container's init process: it forwards signals and reaps orphans.
type supervisor struct {
	signals    chan os.Signal
	exitStatus int                     // exit status of the process that was reaped last, or 128 plus the signal that killed it
	forwarded  map[syscall.Signal]bool // the signals that have been forwarded
}

// supervise runs a command as a child process, and returns when the child has exited.
func supervise(command []string) (*supervisor, error) { return superviseWith(command, nil) }

// superviseWith is like supervise, with attributes for the child process.
func superviseWith(command []string, attributes *syscall.SysProcAttr) (*supervisor, error) {
	s := &supervisor{signals: make(chan os.Signal, 256), forwarded: map[syscall.Signal]bool{}}
	signal.Notify(s.signals)
	return s, resolveAndRun(command, func(path string, command []string) error {
		child, err := syscall.ForkExec(path, command, &syscall.ProcAttr{Env: os.Environ(), Files: []uintptr{0, 1, 2}, Sys: attributes})
		if err == nil {
			s.await(child)
		}
		return err
	})
}

// await forwards signals to a process until it has exited. process may be allProcesses.
func (s *supervisor) await(process int) {
	for !s.reap(process) {
		if received := (<-s.signals).(syscall.Signal); received != unix.SIGCHLD && received != unix.SIGURG { // the Go runtime sends SIGURG to its own process
			s.forwarded[received] = unix.Kill(process, received) == nil
		}
	}
}

// reap collects the child processes that have exited. It reports whether the awaited process was among them, or no child is left to wait for.
func (s *supervisor) reap(awaited int) bool {
	for {
		var result unix.WaitStatus
		pid, err := unix.Wait4(allProcesses, &result, unix.WNOHANG, nil)
		if pid <= 0 { // no more children have exited
			return errors.Is(err, unix.ECHILD) || (awaited == allProcesses && !hasOtherChildren())
		}
		s.exitStatus = result.ExitStatus()
		if result.Signaled() {
			s.exitStatus = 128 + int(result.Signal())
		}
		if pid == awaited {
			return true
		}
	}
}

// hasOtherChildren reports whether process 1 has a child other than the launcher's own background processes.
func hasOtherChildren() bool {
	files, _ := filepath.Glob("/proc/[0-9]*/status")
	return slices.ContainsFunc(files, func(file string) bool {
		status, _ := os.ReadFile(file) // the process may have ended
		isOurs := bytes.HasPrefix(status, []byte("Name:\t"+path.Base(launcher.Path)+"\n"))
		return bytes.Contains(status, []byte("\nPPid:\t1\n")) && !isOurs
	})
}

// runAsInit supervises a command, and exits with its status. If daemon is set and the command exits successfully without having been signaled, the program
// has moved to the background, so runAsInit also waits for the remaining processes.
func runAsInit(command []string, daemon bool) error {
	s, err := supervise(command)
	if err != nil {
		return err
	}
	if daemon && s.exitStatus == 0 && len(s.forwarded) == 0 {
		s.await(allProcesses)
	}
	os.Exit(s.exitStatus)
	return nil
}

// restartOnFailure implements `restart: on-failure`. It supervises the program, and reboots the container if the program fails without having been asked to
// stop. If the launcher itself is killed, Incus restarts the container.
func restartOnFailure(command []string, stopSignal string) error {
	s, err := supervise(command)
	if err != nil {
		return err
	}

	stop := unix.SignalNum(stopSignal) // 0 for a real-time signal, in which case any forwarded signal counts as a stop
	stopRequested := s.forwarded[stop] || (stop == 0 && len(s.forwarded) > 0)

	switch {
	case stopRequested:
	case s.exitStatus == 0 && hasStopHook():
		s.completeJob() // has the server stop the container, because Incus would restart it after an exit
	case s.exitStatus != 0 && !isCandidate(): // during the health gate, the provider decides about restarts
		warnOnError("restart the container", unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART))
	}
	os.Exit(s.exitStatus)
	return nil
}
