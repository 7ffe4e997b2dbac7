//go:build linux

package lab

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAttachIsSharedOrExclusive(t *testing.T) { synctest.Test(t, attachIsSharedOrExclusive) }

func attachIsSharedOrExclusive(t *testing.T) {
	dir := t.TempDir()
	// Each processUse simulates another process. This works because a file lock belongs to the open file, not the process.
	var first, second, third processUse
	if err := first.begin(t.Context(), dir, shared); err != nil {
		t.Fatal(err)
	}
	if err := second.begin(t.Context(), dir, shared); err != nil {
		t.Fatal(err)
	}
	if err := first.begin(t.Context(), dir, shared); err != nil {
		t.Fatal("could not attach a second time in the same process:", err)
	}

	alone := make(chan error, 1)
	go func() { alone <- third.begin(t.Context(), dir, exclusive) }()
	select {
	case err := <-alone:
		t.Fatalf("exclusive use was granted while others were attached: %v", err)
	case <-time.After(200 * time.Millisecond):
	}

	// While third waits for exclusive use, no other process can attach.
	var fourth processUse
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if err := fourth.begin(ctx, dir, shared); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("attached although another test was already waiting for exclusive use: %v", err)
	}

	first.end(shared)
	first.end(shared)
	second.end(shared)
	if err := <-alone; err != nil {
		t.Fatal(err)
	}
	ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := second.begin(ctx, dir, shared); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("attached while another test had exclusive use: %v", err)
	}
	third.end(exclusive)
	if err := second.begin(t.Context(), dir, shared); err != nil {
		t.Fatal(err)
	}
	second.end(shared)
}
