package dockerapi

import (
	"context"
	"maps"
	"net/http"
	"runtime"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"golang.org/x/sync/semaphore"
	"golang.org/x/sync/singleflight"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file implements GET /containers/{id}/stats (`docker stats`). It is the only endpoint that queries Incus, so samples are shared between clients
// and the number of concurrent requests is limited.

const (
	// sampleInterval is the minimum time between two samples of a container, however many clients ask for it.
	sampleInterval = time.Second
	sampleTimeout  = 20 * time.Second
)

// sampleSlots limits the number of concurrent Incus requests that clients can cause.
var sampleSlots = semaphore.NewWeighted(4)

// sampler caches the latest sample of each container, so that clients can share it.
type sampler struct {
	inFlight singleflight.Group
	mu       sync.Mutex
	latest   map[string]container.StatsResponse // keyed by container ID
}

// recent returns the cached sample of a container if it is newer than sampleInterval. It also evicts all older samples.
func (s *sampler) recent(id string, now time.Time) (container.StatsResponse, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.latest, func(_ string, stats container.StatsResponse) bool { return now.Sub(stats.Read).Abs() >= sampleInterval })
	found, has := s.latest[id]
	return found, has
}

func (s *sampler) add(stats container.StatsResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.latest == nil {
		s.latest = map[string]container.StatsResponse{}
	}
	s.latest[stats.ID] = stats
}

// sample returns the current statistics of a container. As in Docker, they are all zero if the container is not running.
func (a *Agent) sample(ctx context.Context, e entry) (container.StatsResponse, error) {
	if !e.isUp() {
		return container.StatsResponse{ID: e.id, Name: "/" + e.name}, nil
	}

	result, err, _ := a.samples.inFlight.Do(e.id, func() (any, error) {
		if recent, has := a.samples.recent(e.id, a.clock.Now()); has {
			return recent, nil
		}

		// Other clients may be waiting for this sample, so continue even if this client disconnects.
		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), sampleTimeout)
		defer stop()
		if err := sampleSlots.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer sampleSlots.Release(1)
		state, err := a.incus.GetInstanceState(ctx, e.instance)
		if err != nil {
			return nil, err
		}

		stats := e.stats(state, a.clock.Now())
		// Docker clients subtract inactive_file, the unused page cache, from the memory usage. That figure is cached and can be several seconds older than
		// the usage, so it is left at zero unless it is smaller.
		if inactive := a.inactiveFileOf(ctx, e); inactive < stats.MemoryStats.Usage {
			stats.MemoryStats.Stats["inactive_file"] = inactive
		}
		a.samples.add(stats)
		return stats, nil
	})
	stats, _ := result.(container.StatsResponse)
	return stats, err
}

// stats converts the state of an instance into Docker's statistics. Clients compute the CPU percentage by dividing the growth of TotalUsage by the
// growth of SystemUsage, so SystemUsage is synthesized as the elapsed time multiplied by the number of CPUs.
func (e entry) stats(state *incus.InstanceState, now time.Time) container.StatsResponse {
	count := func(n int64) uint64 { return uint64(max(n, 0)) } // Incus reports -1 for an unknown value
	processors := runtime.NumCPU()
	s := container.StatsResponse{
		ID: e.id, Name: "/" + e.name, Read: now, Networks: map[string]container.NetworkStats{},
		PidsStats: container.PidsStats{Current: count(state.Processes)},
		CPUStats: container.CPUStats{
			CPUUsage: container.CPUUsage{TotalUsage: count(state.CPU.Usage)}, OnlineCPUs: uint32(processors),
			SystemUsage: count(now.Sub(e.created).Nanoseconds()) * uint64(processors),
		},
		MemoryStats: container.MemoryStats{Usage: count(state.Memory.Usage), Limit: count(state.Memory.Total), Stats: map[string]uint64{"inactive_file": 0}},
	}

	for name, iface := range state.Network {
		if iface.Type != "loopback" {
			s.Networks[name] = container.NetworkStats{
				RxBytes: count(iface.Counters["bytes_received"]), RxPackets: count(iface.Counters["packets_received"]),
				TxBytes: count(iface.Counters["bytes_sent"]), TxPackets: count(iface.Counters["packets_sent"]),
			}
		}
	}
	return s
}

// streamStats sends one sample per second by default. With stream=false, it sends only the second sample, which includes the CPU figures of the
// first. If one-shot is also set, it sends the first sample at once.
func (a *Agent) streamStats(w http.ResponseWriter, r *http.Request) error {
	e, err := a.containers.Load().requestedContainer(r)
	if err != nil {
		return err
	}
	last, err := a.sample(r.Context(), e)
	if err != nil {
		return err
	}

	if wantsStream := !r.URL.Query().Has("stream") || queryBool(r, "stream"); wantsStream {
		for out := newStream(w); err == nil && out.send(last); {
			last, err = a.sampleAfter(r.Context(), last)
		}
		return nil // the response has begun, so an error can only end it
	}

	if e.isUp() && !queryBool(r, "one-shot") {
		last, err = a.sampleAfter(r.Context(), last)
	}
	if err == nil {
		reply(w, http.StatusOK, last)
	}
	return err
}

// sampleAfter waits for the next sample of a container, and fills in its fields PreRead and PreCPUStats from the sample before.
func (a *Agent) sampleAfter(ctx context.Context, before container.StatsResponse) (container.StatsResponse, error) {
	if err := a.clock.Sleep(ctx, sampleInterval); err != nil {
		return before, err
	}
	e, exists := a.containers.Load().entries[before.ID]
	if !exists {
		return before, httpError{http.StatusNotFound, "No such container: " + before.Name}
	}

	next, err := a.sample(ctx, e)
	next.PreRead = before.Read
	next.PreCPUStats = before.CPUStats
	return next, err
}
