package dockerapi

import (
	"context"
	"sync"
	"time"
)

// This file provides the statistic inactive_file: the part of a container's memory that is reclaimable page cache. Docker clients subtract it from
// the memory usage. The value comes from the Incus metrics of the whole node, which are cached.

// nodeMetricsTTL is how long the metrics of a node are cached. They cost Incus more than the state of one instance.
const nodeMetricsTTL = 10 * time.Second

// metricsCache holds the latest metrics of each node.
type metricsCache struct {
	mu    sync.Mutex
	nodes map[string]nodeMetrics
}

type nodeMetrics struct {
	readAt   time.Time
	inactive map[string]uint64 // bytes of inactive page cache, keyed by instance name
}

// inactiveFileOf returns the inactive page cache of a container in bytes, or 0 if Incus doesn't report it.
func (a *Agent) inactiveFileOf(ctx context.Context, e entry) uint64 {
	c := &a.metrics
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.nodes == nil {
		c.nodes = map[string]nodeMetrics{}
	}

	if now := a.clock.Now(); now.Sub(c.nodes[e.node].readAt).Abs() >= nodeMetricsTTL {
		inactive, err := a.incus.UseTarget(e.node).GetInactiveFileBytes(ctx)
		if err != nil { // only log it, because the other statistics are still useful
			a.log.Print("could not read the page cache of the instances: ", err)
		}
		c.nodes[e.node] = nodeMetrics{now, inactive}
	}
	return c.nodes[e.node].inactive[e.instance]
}
