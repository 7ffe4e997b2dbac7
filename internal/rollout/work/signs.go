// Package work reads the counters of the instances of a stack, and reports whether they are quiet or write data.
package work

import (
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
)

// What an instance must do in a minute to count as working. Under our requests, a broken Heimdall takes up to 2 s and writes 3 MB. While it
// migrates, it takes 7 s and writes 6 MB.
const (
	busyCPU   = 4 * time.Second
	busyBytes = 5_000_000
)

// sample holds the counters and the sockets of the instances at one moment.
type sample struct {
	at         time.Time
	counters   map[string]counters // by instance
	sockets    []sockets.Socket    // of all instances
	isComplete bool                // no instance is missing
}

// counters are the sums over the processes of an instance.
type counters struct {
	cpu           time.Duration
	read, written int64 // bytes on disks
	refused       int64 // connections that it has tried in vain
}

// plus adds the growth between two readings. A sum falls if an instance restarts, or if a process ends whose parent is outside of it.
func (c counters) plus(before, after counters) counters {
	c.cpu += max(after.cpu-before.cpu, 0)
	c.read += max(after.read-before.read, 0)
	c.written += max(after.written-before.written, 0)
	c.refused += max(after.refused-before.refused, 0)
	return c
}

// lastMinute drops the samples before the latest one that is a minute old.
func lastMinute(samples []sample) []sample {
	now := samples[len(samples)-1].at
	for len(samples) > 1 && now.Sub(samples[1].at) >= verdict.IdleLimit {
		samples = samples[1:]
	}
	return samples
}

// signsOf judges the result of lastMinute.
func signsOf(samples []sample) verdict.Work {
	last := samples[len(samples)-1]
	span := last.at.Sub(samples[0].at)
	minutes := max(span.Minutes(), 1)

	w := verdict.Work{IsQuiet: span >= verdict.IdleLimit}
	for _, s := range samples {
		w.IsQuiet = w.IsQuiet && s.isComplete
		w.ReachesOut = w.ReachesOut || connectsOutside(s.sockets)
	}

	for _, c := range growth(samples) {
		writes := float64(c.written) >= busyBytes*minutes
		if writes {
			w.Wrote = last.at
		}
		if writes || float64(c.read) >= busyBytes*minutes || c.cpu.Seconds() >= busyCPU.Seconds()*minutes {
			w.IsQuiet = false
		}
		w.ReachesOut = w.ReachesOut || c.refused > 0
	}
	return w
}

func growth(samples []sample) map[string]counters {
	all := map[string]counters{}
	previous := map[string]counters{}
	for _, s := range samples {
		for name, now := range s.counters {
			if before, isKnown := previous[name]; isKnown {
				all[name] = all[name].plus(before, now)
			}
			previous[name] = now
		}
	}
	return all
}

// connectsOutside reports whether a connection has neither end at a port of the stack. Those to web servers are mostly checks for updates.
func connectsOutside(all []sockets.Socket) bool {
	isOurs := map[uint16]bool{}
	for _, s := range all {
		if s.State == sockets.Listening {
			isOurs[s.Local.Port()] = true
		}
	}

	return slices.ContainsFunc(all, func(s sockets.Socket) bool {
		to := s.Remote.Port()
		return !isOurs[s.Local.Port()] && !isOurs[to] && to != 80 && to != 443
	})
}
