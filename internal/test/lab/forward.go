//go:build linux

package lab

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// ForwardAddress returns a listen address for a network forward on the lab's bridge. The address is reserved for this
// test, and its forward is deleted after the test. This machine can connect to the address when the test has
// created the forward. Before that, connections are refused.
func (l *Lab) ForwardAddress(t testing.TB) string {
	t.Helper()
	for i := range forwardCount {
		held, err := tryLock(l.state.forward(i), exclusive)
		if errors.Is(err, errHeld) {
			continue
		}
		if err != nil {
			t.Fatalf("reserve an address for a forward: %v", err)
		}
		address := l.record.Subnet.Forward(i).String()
		t.Cleanup(func() {
			defer held.unlock()
			l.removeForward(t, address)
		})
		l.removeForward(t, address) // left by a killed test
		return address
	}
	t.Fatalf("all %d addresses for forwards are in use", forwardCount)
	return ""
}

func (l *Lab) removeForward(t testing.TB, address string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	l.recover(ctx, t)
	for {
		_, err := l.server.Run(ctx, "network", "forward", "delete", l.record.Bridge, address)
		switch {
		case err == nil || strings.Contains(err.Error(), "not found"):
			return
		case !strings.Contains(err.Error(), "clearing nftables forward rules"): // retry only this error, which concurrent changes of forwards cause
			t.Errorf("delete the test's forward: %v", err)
			return
		}
		time.Sleep(300 * time.Millisecond)
	}
}
