//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"
)

// fileLock is a lock between processes. The kernel releases it when the process ends.
type fileLock struct{ file *os.File }

type lockMode int

const (
	shared    lockMode = syscall.LOCK_SH
	exclusive lockMode = syscall.LOCK_EX
)

// errHeld means that another process has the lock.
var errHeld = errors.New("held by another process")

// tryLock takes the lock, or fails with errHeld immediately.
func tryLock(path string, mode lockMode) (*fileLock, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := syscall.Flock(int(file.Fd()), int(mode)|syscall.LOCK_NB); err != nil {
		_ = file.Close()
		if errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("%s: %w", path, errHeld)
		}
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	// If the previous holder has deleted the file, other processes will lock a new file, so this lock is useless.
	ours, err := file.Stat()
	if err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	if named, err := os.Stat(path); err != nil || !os.SameFile(ours, named) {
		_ = file.Close()
		return nil, fmt.Errorf("%s was removed: %w", path, errHeld)
	}
	return &fileLock{file: file}, nil
}

// lock waits for the lock until ctx ends.
func lock(ctx context.Context, path string, mode lockMode) (*fileLock, error) {
	for {
		held, err := tryLock(path, mode)
		if !errors.Is(err, errHeld) {
			return held, err
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: gave up waiting: %w", err, ctx.Err())
		case <-time.After(25 * time.Millisecond):
		}
	}
}

func (l *fileLock) unlock() {
	if l != nil {
		_ = l.file.Close()
	}
}
