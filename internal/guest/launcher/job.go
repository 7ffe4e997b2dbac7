//go:build linux

package main

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
)

// This file is the container's side of rollout/container/job.go.

// jobLock is the descriptor with the lock for which the server's hook waits.
var jobLock = -1

// isRestartable is false in a restricted project, which has no hooks, and in which LXC's init is process 1.
func isRestartable() bool { return os.Getpid() == 1 }

func askForRestarts() (err error) {
	jobLock, err = unix.Open("/proc/self/ns/pid", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Flock(jobLock, unix.LOCK_EX)
	}
	return errors.Join(err, os.WriteFile(launcher.Restartable, []byte("true\n"), 0o644))
}

// complete returns when the container can end without a restart: when Incus stops it, or doesn't restart it anyway.
func (s *supervisor) complete() {
	_ = unix.Kill(all, unix.SIGKILL) // there may be no other process
	note("ask for a stop", errors.Join(os.WriteFile("/proc/self/comm", []byte(launcher.Completed), 0), unix.Close(jobLock)))

	for overdue := time.After(5 * time.Second); ; {
		select {
		case one := <-s.signals:
			if one != unix.SIGCHLD && one != unix.SIGURG {
				return
			}
		case <-overdue:
			if restarts, err := readTag(tagPrefix + "own-init"); err == nil && restarts == "" {
				return
			}
			note("stop the container", errors.New("its program has ended with status 0, but the server's incus command has not stopped it"))
		}
	}
}
