//go:build linux

package main

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is the container's side of Compose's `restart: on-failure`; rollout/container/job.go is the server's side.
//
// Incus restarts such a container after every exit, unless it was stopped through the API. So an LXC hook on the server waits for a lock that the launcher
// holds. When the program exits with status 0, the launcher renames its process and releases the lock, and the hook stops the container.

// jobLock is the file descriptor that holds the lock for which the hook waits.
var jobLock = -1

// hasStopHook reports whether the hook is available. A restricted Incus project allows no hooks, and is recognized by LXC's own init being process 1
// instead of the launcher.
func hasStopHook() bool { return os.Getpid() == 1 }

// askForRestarts takes the lock, and creates launcher.RestartableFile to signal that Incus should restart the container when it exits.
func askForRestarts() (err error) {
	// The lock is on the file of the container's PID namespace.
	jobLock, err = unix.Open("/proc/self/ns/pid", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Flock(jobLock, unix.LOCK_EX)
	}
	return errors.Join(err, os.WriteFile(launcher.RestartableFile, []byte("true\n"), 0o644))
}

// completeJob kills the remaining processes and asks the hook to stop the container. It returns when the launcher can exit without causing a restart: when
// the stop signal arrives, or if the instance's tag shows that Incus won't restart it anyway.
func (s *supervisor) completeJob() {
	_ = unix.Kill(allProcesses, unix.SIGKILL) // fails if there is no other process
	warnOnError("ask for a stop", errors.Join(os.WriteFile("/proc/self/comm", []byte(launcher.Completed), 0), unix.Close(jobLock)))

	for overdue := time.After(5 * time.Second); ; {
		select {
		case received := <-s.signals:
			if received != unix.SIGCHLD && received != unix.SIGURG { // these two come from exiting children and from the Go runtime
				return
			}
		case <-overdue:
			// The provider sets this tag (app.KeyRestartable) on an instance that Incus restarts.
			if restarts, err := readTag(tagPrefix + "own-init"); err == nil && restarts == "" {
				return
			}
			warnOnError("stop the container", errors.New("its program has ended with status 0, but the server's incus command has not stopped it"))
		}
	}
}
