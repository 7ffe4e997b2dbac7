//go:build linux

package lab

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"
)

// useTimeout limits how long a test waits for other tests. AttachAlone may wait for all tests of another package.
const useTimeout = 10 * time.Minute

// Attach returns the running lab, shared with other tests. It fails the test if no lab is running.
func Attach(t testing.TB) *Lab {
	t.Helper()
	return attach(t, shared)
}

// AttachAlone returns the lab for a test that stops or suspends the Incus daemon. It waits until no other test in any
// process uses the lab. A test that is already attached must not call it, since it would wait for itself. The daemon is
// restarted after the test.
func AttachAlone(t testing.TB) *Lab {
	t.Helper()
	lab := attach(t, exclusive)
	if lab.record.Emulated {
		t.Fatal("the daemon of the emulated server can't be stopped from here: use AttachHost")
	}
	lab.alone = true
	t.Cleanup(func() { lab.recover(context.Background(), t) })
	return lab
}

// recover restarts the daemon after a test that called AttachAlone. Every cleanup that needs the daemon calls it first.
func (l *Lab) recover(ctx context.Context, t testing.TB) {
	t.Helper()
	if !l.alone {
		return
	}
	if err := l.Thaw(); err != nil {
		t.Errorf("resume the lab's daemon: %v", err)
	}
	if err := l.server.Start(ctx); err != nil {
		t.Errorf("restart the lab's daemon: %v", err)
	}
}

func attach(t testing.TB, mode lockMode) *Lab {
	t.Helper()
	dir := StateDir()
	ctx, cancel := context.WithTimeout(context.Background(), useTimeout)
	defer cancel()
	// A stopped daemon is not an error here: a test that called AttachAlone may have stopped it and will restart it.
	if _, err := open(dir); err != nil && !errors.Is(err, errStopped) {
		t.Fatalf("could not use the lab: %v: run `make lab-up`", err)
	}
	if err := uses.begin(ctx, dir, mode); err != nil {
		t.Fatalf("attach to the lab: %v", err)
	}
	t.Cleanup(func() { uses.end(mode) })
	lab, err := Open(dir) // the lab may have changed while this test waited
	if err != nil {
		t.Fatalf("could not use the lab: %v: run `make lab-up`", err)
	}
	return lab
}

// uses counts the tests in this process that use the lab. The process holds one lock for all of them, so that a
// test can call Attach twice.
var uses processUse

type processUse struct {
	mutex  sync.Mutex
	shared int
	alone  bool
	held   *fileLock
}

func (u *processUse) begin(ctx context.Context, dir string, mode lockMode) error {
	for {
		done, err := u.tryBegin(ctx, dir, mode)
		if done || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for this package's other tests: %w", ctx.Err())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// tryBegin is like begin, but returns false instead of waiting for other tests in this process.
func (u *processUse) tryBegin(ctx context.Context, dir string, mode lockMode) (bool, error) {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	if u.alone || (mode == exclusive && u.shared > 0) {
		return false, nil
	}
	if u.shared == 0 {
		held, err := lockUse(ctx, state(dir), mode)
		if err != nil {
			return false, err
		}
		u.held = held
	}
	if mode == exclusive {
		u.alone = true
	} else {
		u.shared++
	}
	return true, nil
}

func (u *processUse) end(mode lockMode) {
	u.mutex.Lock()
	defer u.mutex.Unlock()
	if mode == exclusive {
		u.alone = false
	} else {
		u.shared--
	}
	if u.shared == 0 {
		u.held.unlock()
		u.held = nil
	}
}

// lockUse locks the lab for this process. While it waits, it holds a second lock (the gate) in the same mode. So a process that waits
// for exclusive use blocks later processes, which could otherwise starve it.
func lockUse(ctx context.Context, dir state, mode lockMode) (*fileLock, error) {
	gate, err := lock(ctx, dir.useGate(), mode)
	if err != nil {
		return nil, fmt.Errorf("wait for a test that uses the lab alone: %w", err)
	}
	defer gate.unlock()
	held, err := lock(ctx, dir.use(), mode)
	if err != nil {
		return nil, fmt.Errorf("wait for tests of other packages: %w", err)
	}
	return held, nil
}
