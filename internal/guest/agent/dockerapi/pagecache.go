package dockerapi

import (
	"context"
	"sync"
	"time"
)

// pageCachePause is the time between two requests for the metrics of a node, which cost Incus more than the state of one instance.
const pageCachePause = 10 * time.Second

// pageCaches has the latest metrics of each node.
type pageCaches struct {
	guard sync.Mutex
	nodes map[string]pageCache
}

type pageCache struct {
	read     time.Time
	inactive map[string]uint64 // by instance
}

// inactiveFileOf returns the page cache that Docker's clients subtract from the used memory; 0 if Incus doesn't tell it.
func (a *Agent) inactiveFileOf(ctx context.Context, e entry) uint64 {
	c := &a.pageCaches
	c.guard.Lock()
	defer c.guard.Unlock()
	if c.nodes == nil {
		c.nodes = map[string]pageCache{}
	}

	if now := a.clock.Now(); now.Sub(c.nodes[e.node].read).Abs() >= pageCachePause {
		inactive, err := a.incus.UseTarget(e.node).GetInactiveFileBytes(ctx)
		if err != nil { // the other figures are still of use
			a.log.Print("could not read the page cache of the instances: ", err)
		}
		c.nodes[e.node] = pageCache{now, inactive}
	}
	return c.nodes[e.node].inactive[e.instance]
}
