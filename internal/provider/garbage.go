package provider

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
)

const (
	// gcPercent uses more memory than Go's default to save CPU time.
	gcPercent = 150
	// planGarbage is how many bytes of garbage may gather at least, until the first change is applied. The plugin framework copies the schema
	// for each value that it visits. With a small heap, collecting those copies would take a fifth of a plan's time.
	planGarbage = 48 << 20
	// smallestHeap is Go's estimate until it has measured the heap.
	smallestHeap = 4 << 20
)

// tuneGC sets how often the garbage collector runs, and does so again after each of its runs.
func tuneGC(applies *atomic.Bool) {
	if applies.Load() {
		debug.SetGCPercent(gcPercent)
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(heap)
	live := max(heap[0].Value.Uint64(), smallestHeap)
	debug.SetGCPercent(max(gcPercent, int(100*planGarbage/live)))
	runtime.AddCleanup(new([32]byte), tuneGC, applies)
}
