package incus

import (
	"context"
	"time"
)

// To list instances, Incus queries all cluster members. If a member has just failed, Incus 6.0 waits for it: 20 s if its network was cut,
// 30 s if its daemon was frozen. After cluster.offline_threshold (default 20 s, minimum 11 s), the member is marked offline and new
// requests no longer wait. So a later request can finish before the first.
const (
	hedgeInterval = 6 * time.Second
	maxRequests   = 5 // the fifth starts after 24 s
)

// hedged sends a request, and returns the first response. A cluster gets a duplicate every hedgeInterval until then.
func hedged[T any](ctx context.Context, c *Client, ask func(context.Context) (T, error)) (T, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	type answered struct {
		value T
		err   error
	}
	answers := make(chan answered, maxRequests)
	again := time.NewTicker(hedgeInterval)
	defer again.Stop()
	for asked := 1; ; asked++ {
		go func() {
			if asked > 1 && c.isStandalone(ctx) {
				return
			}
			value, err := ask(ctx)
			answers <- answered{value, err}
		}()
		if asked == maxRequests {
			again.Stop()
		}
		select {
		case first := <-answers:
			return first.value, first.err
		case <-again.C:
		}
	}
}

func (c *Client) isStandalone(ctx context.Context) bool {
	server, err := c.GetServer(ctx)
	return err == nil && !server.Environment.ServerClustered
}
