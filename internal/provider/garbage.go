package provider

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
)

// This file tunes Go's garbage collector to make plans faster.

const (
	// gcPercent is the lowest GOGC value that the provider uses. Compared with Go's default, it spends memory to save CPU time.
	gcPercent = 150
	// minPlanGarbage is how many bytes of garbage may accumulate between two collections, at a minimum, until the first change is applied. The plugin
	// framework copies the schema for each value that it visits. With a small heap, collecting those copies would take a fifth of a plan's time.
	minPlanGarbage = 48 << 20
	// minHeapSize is the heap size that Go assumes until it has measured the heap.
	minHeapSize = 4 << 20
)

// tuneGC sets GOGC so that minPlanGarbage bytes can accumulate. That percentage depends on the size of the heap, so tuneGC runs again after each
// collection. Once a change is being applied, it sets GOGC to gcPercent and stops.
func tuneGC(isApplying *atomic.Bool) {
	if isApplying.Load() {
		debug.SetGCPercent(gcPercent)
		return
	}

	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(heap)
	live := max(heap[0].Value.Uint64(), minHeapSize)
	debug.SetGCPercent(max(gcPercent, int(100*minPlanGarbage/live)))

	// The new object is unreachable at once, so its cleanup runs after the next collection.
	runtime.AddCleanup(new([32]byte), tuneGC, isApplying)
}
