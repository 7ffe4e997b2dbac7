//go:build linux

package lab

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cenkalti/backoff/v5"
)

// ExtraNetwork creates another bridge and deletes it after the test. config contains settings as "key=value". If a killed
// test has left a network with this name, ExtraNetwork deletes that network first.
//
// Instances must be deleted before their bridge. Cleanups run in reverse order, so register the cleanup of the instances after this call.
func (l *Lab) ExtraNetwork(t testing.TB, name string, config ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	if err := l.removeNetwork(ctx, name); err != nil {
		t.Fatalf("delete the network of an earlier test: %v", err)
	}
	if ports, err := os.ReadDir("/sys/class/net/" + name + "/brif"); err == nil && len(ports) == 0 { // it has outlived an earlier lab
		if err := removeBridge(ctx, name); err != nil {
			t.Fatalf("delete the bridge of an earlier test: %v", err)
		}
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		defer cancel()
		l.recover(ctx, t)
		if err := l.removeNetwork(ctx, name); err != nil {
			t.Errorf("delete the test's network: %v", err)
		}
	})
	if err := retryMissingInterface(ctx, func() error {
		_, err := l.server.Run(ctx, append([]string{"network", "create", name}, config...)...)
		return err
	}); err != nil {
		t.Fatalf("create a network for the test: %v", err)
	}
}

func (l *Lab) removeNetwork(ctx context.Context, name string) error {
	return retryMissingInterface(ctx, func() error {
		if _, err := l.server.Run(ctx, "network", "delete", name); err != nil && !strings.Contains(err.Error(), "not found") {
			return err
		}
		return nil
	})
}

// start starts the daemon and checks that the lab's network is available. If another interface disappears while Incus
// lists all interfaces, Incus marks the network as unavailable and retries only after a minute. To avoid this
// delay, start restarts the daemon.
func (l *Lab) start(ctx context.Context) error {
	const starts = 10
	for n := 1; ; n++ {
		if err := l.server.Start(ctx); err != nil {
			return err
		}
		shown, err := l.server.Run(ctx, "query", "/1.0/networks/"+l.record.Bridge)
		if err != nil {
			return fmt.Errorf("read the lab's network: %w", err)
		}
		if !strings.Contains(shown, `"Unavailable"`) {
			return nil
		}
		if n == starts {
			return fmt.Errorf("the lab's network %s is still unavailable after %d restarts of the daemon: see %s", l.record.Bridge, starts, l.server.Log)
		}
		if err := l.server.Kill(); err != nil {
			return err
		}
	}
}

// retryMissingInterface retries an operation on a bridge. Incus fails if another interface disappears while it lists
// all interfaces, which happens when other tests start and stop instances.
func retryMissingInterface(ctx context.Context, act func() error) error {
	_, err := backoff.Retry(ctx, func() (struct{}, error) {
		err := act()
		if err != nil && !strings.Contains(err.Error(), "does not exist") {
			err = backoff.Permanent(err)
		}
		return struct{}{}, err
	}, backoff.WithBackOff(backoff.NewConstantBackOff(200*time.Millisecond)), backoff.WithMaxTries(10))
	return err
}
