package instance

import (
	"context"
	"sync"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// watchExit calls exited when an instance that is being stopped has lost its last process. Incus reports the stop 0.6 s later, mostly because
// a hook of lxcfs sleeps. Nothing is called after end has returned.
func (c *Client) watchExit(ctx context.Context, name string, exited func()) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	clock := retry.SystemClock{} // a simulated clock would advance with each pause, also for the stop
	began := clock.Now()
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for pause := retry.ExitDelay; clock.Sleep(ctx, pause) == nil; {
			if runs, err := c.Incus.InstanceHasProcess(ctx, name); err == nil && !runs {
				exited()
				return
			}
			pause = min(clock.Now().Sub(began)/4, retry.BusyDelay)
		}
	})
	return func() {
		cancel()
		watcher.Wait()
	}
}
