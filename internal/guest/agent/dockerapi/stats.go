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

const (
	// samplePause is the time between two samples of a container, for all clients together.
	samplePause = time.Second
	sampleLimit = 20 * time.Second
)

// sampleTurns bounds the requests that clients cause in Incus.
var sampleTurns = semaphore.NewWeighted(4)

// sampler shares the samples between the clients.
type sampler struct {
	asking singleflight.Group
	guard  sync.Mutex
	latest map[string]container.StatsResponse // by ID
}

func (s *sampler) recent(id string, now time.Time) (container.StatsResponse, bool) {
	s.guard.Lock()
	defer s.guard.Unlock()
	maps.DeleteFunc(s.latest, func(_ string, one container.StatsResponse) bool { return now.Sub(one.Read).Abs() >= samplePause })
	found, has := s.latest[id]
	return found, has
}

func (s *sampler) add(one container.StatsResponse) {
	s.guard.Lock()
	defer s.guard.Unlock()
	if s.latest == nil {
		s.latest = map[string]container.StatsResponse{}
	}
	s.latest[one.ID] = one
}

// sample returns zeros for a container that doesn't run, as Docker does.
func (a *Agent) sample(ctx context.Context, e entry) (container.StatsResponse, error) {
	if !e.isUp() {
		return container.StatsResponse{ID: e.id, Name: "/" + e.name}, nil
	}

	answer, err, _ := a.samples.asking.Do(e.id, func() (any, error) {
		if recent, has := a.samples.recent(e.id, a.clock.Now()); has {
			return recent, nil
		}

		ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), sampleLimit) // other clients may wait for it
		defer stop()
		if err := sampleTurns.Acquire(ctx, 1); err != nil {
			return nil, err
		}
		defer sampleTurns.Release(1)
		state, err := a.incus.GetInstanceState(ctx, e.instance)
		if err != nil {
			return nil, err
		}

		one := e.stats(state, a.clock.Now())
		if inactive := a.inactiveFileOf(ctx, e); inactive < one.MemoryStats.Usage { // it may be some seconds older
			one.MemoryStats.Stats["inactive_file"] = inactive
		}
		a.samples.add(one)
		return one, nil
	})
	one, _ := answer.(container.StatsResponse)
	return one, err
}

// stats lets the time of all processors pass with the clock. Clients divide by its growth.
func (e entry) stats(state *incus.InstanceState, now time.Time) container.StatsResponse {
	count := func(n int64) uint64 { return uint64(max(n, 0)) } // Incus writes -1 for unknown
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

	for name, card := range state.Network {
		if card.Type != "loopback" {
			s.Networks[name] = container.NetworkStats{
				RxBytes: count(card.Counters["bytes_received"]), RxPackets: count(card.Counters["packets_received"]),
				TxBytes: count(card.Counters["bytes_sent"]), TxPackets: count(card.Counters["packets_sent"]),
			}
		}
	}
	return s
}

// streamStats answers with a sample for each second. Without stream, it answers with the second sample, and with one-shot with the first.
func (a *Agent) streamStats(w http.ResponseWriter, r *http.Request) error {
	e, err := a.picture.Load().containerIn(r)
	if err != nil {
		return err
	}
	last, err := a.sample(r.Context(), e)
	if err != nil {
		return err
	}

	if !r.URL.Query().Has("stream") || isTrue(r, "stream") {
		for out := newStream(w); err == nil && out.send(last); {
			last, err = a.sampleAfter(r.Context(), last)
		}
		return nil
	}

	if e.isUp() && !isTrue(r, "one-shot") {
		last, err = a.sampleAfter(r.Context(), last)
	}
	if err == nil {
		reply(w, http.StatusOK, last)
	}
	return err
}

// sampleAfter waits for the next sample of a container, and adds the one before to it.
func (a *Agent) sampleAfter(ctx context.Context, before container.StatsResponse) (container.StatsResponse, error) {
	if err := a.clock.Sleep(ctx, samplePause); err != nil {
		return before, err
	}
	e, exists := a.picture.Load().entries[before.ID]
	if !exists {
		return before, refusal{http.StatusNotFound, "No such container: " + before.Name}
	}

	next, err := a.sample(ctx, e)
	next.PreRead = before.Read
	next.PreCPUStats = before.CPUStats
	return next, err
}
