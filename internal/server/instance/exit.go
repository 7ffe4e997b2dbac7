package instance

import (
	"context"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// watchExit polls an instance that is being stopped, and calls exited as soon as its last process has ended. Incus only reports the stop 0.6 s later,
// mostly because a hook of lxcfs sleeps. The returned function ends the polling, and exited is never called after it has returned.
func (c *Client) watchExit(ctx context.Context, name string, exited func()) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	// Use the real clock. Each sleep would advance a simulated clock, which also measures the timeout of the stop.
	clock := retry.SystemClock{}
	began := clock.Now()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for interval := retry.ExitDelay; clock.Sleep(ctx, interval) == nil; {
			if runs, err := c.Incus.InstanceHasProcess(ctx, name); err == nil && !runs {
				exited()
				return
			}
			// Poll less often the longer the stop takes: wait for a quarter of the time so far.
			interval = min(clock.Now().Sub(began)/4, retry.BusyDelay)
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}
