// Package work reads the counters of the instances of a stack, and reports whether they do more than before the update.
package work

import (
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
)

// What an instance must do in a minute to count as working, on top of twice its baseline. Under our requests, a broken Heimdall takes up to 2 s
// and writes 3 MB. While it migrates, it takes 7 s and writes 6 MB.
const (
	busyCPU   = 4 * time.Second
	busyBytes = 5_000_000
)

// sample holds the counters and the sockets of the instances at one moment.
type sample struct {
	at         time.Time
	counters   map[Instance]counters
	sockets    []sockets.Socket // of all instances
	isComplete bool             // no instance is missing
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
func signsOf(samples []sample, baselines map[string]rates) verdict.Work {
	last := samples[len(samples)-1]
	span := last.at.Sub(samples[0].at)

	w := verdict.Work{IsQuiet: span >= verdict.IdleLimit}
	for _, s := range samples {
		w.IsQuiet = w.IsQuiet && s.isComplete
		w.ReachesOut = w.ReachesOut || connectsOutside(s.sockets)
	}

	for i, c := range growth(samples) {
		now := c.perMinute(max(span, time.Minute))
		usual := baselines[i.Replica]
		if i.IsNew { // the old instance needed that for its clients, and a migration may need no more
			usual.cpu = 0
			usual.read = 0
		}
		writes := now.written >= busyBytes+2*usual.written
		if writes {
			w.Advanced = last.at
		}
		if writes || now.read >= busyBytes+2*usual.read || now.cpu >= busyCPU.Seconds()+2*usual.cpu {
			w.IsQuiet = false
		}
		w.ReachesOut = w.ReachesOut || c.refused > 0
	}
	return w
}

func growth(samples []sample) map[Instance]counters {
	all := map[Instance]counters{}
	previous := map[Instance]counters{}
	for _, s := range samples {
		for i, now := range s.counters {
			if before, isKnown := previous[i]; isKnown {
				all[i] = all[i].plus(before, now)
			}
			previous[i] = now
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
