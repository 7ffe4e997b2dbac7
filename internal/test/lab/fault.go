//go:build linux

package lab

import (
	"context"
	"syscall"
)

// Kill kills the daemon. Its instances keep running.
func (l *Lab) Kill() error { return l.server.Kill() }

// Start starts the daemon after Kill and waits until it is ready.
func (l *Lab) Start(ctx context.Context) error { return l.start(ctx) }

// Restart kills the daemon, starts it and waits until it is ready.
func (l *Lab) Restart(ctx context.Context) error {
	if err := l.server.Kill(); err != nil {
		return err
	}
	return l.start(ctx)
}

// Freeze suspends the daemon, which then accepts connections but doesn't respond. Its instances keep running.
func (l *Lab) Freeze() error { return l.server.Signal(syscall.SIGSTOP) }

// Thaw resumes a frozen daemon. It does nothing if the daemon isn't frozen.
func (l *Lab) Thaw() error {
	if l.server.Pid() == 0 {
		return nil
	}
	return l.server.Signal(syscall.SIGCONT)
}
