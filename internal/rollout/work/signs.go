// Package work detects whether the instances of a rollout are doing real work, such as a data migration, while a new instance is not healthy yet. It
// samples their CPU, disk and network counters and compares the rates with those from before the update. The health gate uses the result to extend its
// deadline for a busy instance, and to give up early on an idle one.
package work

import (
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
)

// This file evaluates the samples of the last minute.

// An instance counts as busy if, per minute, it exceeds twice its baseline (its rate before the update) by one of these amounts. They are chosen from
// measurements of the web application Heimdall: while it serves the provider's probes, a broken version uses up to 2 s of CPU time and writes 3 MB,
// whereas a migrating version uses 7 s and writes 6 MB.
const (
	busyCPU   = 4 * time.Second
	busyBytes = 5_000_000
)

// sample holds the counters and the sockets of the instances at one moment.
type sample struct {
	at         time.Time
	counters   map[Instance]counters
	sockets    []sockets.Socket // the sockets of all instances together
	isComplete bool             // every instance could be read
}

// counters holds cumulative totals over all processes of an instance.
type counters struct {
	cpu            time.Duration
	read, written  int64 // bytes of disk I/O
	failedConnects int64 // failed outgoing TCP connection attempts
}

// addIncrease returns c plus the increase between two readings. It ignores decreases, which happen when an instance restarts, or when a process exits
// whose parent is outside the instance.
func (c counters) addIncrease(before, after counters) counters {
	c.cpu += max(after.cpu-before.cpu, 0)
	c.read += max(after.read-before.read, 0)
	c.written += max(after.written-before.written, 0)
	c.failedConnects += max(after.failedConnects-before.failedConnects, 0)
	return c
}

// lastMinute drops old samples. It keeps the newest sample that is at least a minute old, so that the result spans a full minute if possible.
func lastMinute(samples []sample) []sample {
	now := samples[len(samples)-1].at
	for len(samples) > 1 && now.Sub(samples[1].at) >= verdict.IdleLimit {
		samples = samples[1:]
	}
	return samples
}

// evaluate derives the signs of work from the result of lastMinute. baselines holds the rates from before the update, keyed by Instance.Replica.
//
// The result has these fields:
//
//   - IsQuiet: all instances could be read for a full minute (verdict.IdleLimit), and none was busy.
//   - HasExternalDB: an instance connects to something outside the stack, or has failed to connect, so it may be waiting for an external database.
//   - LastProgress: the time of the last sample if an instance writes much more than before, and otherwise zero.
func evaluate(samples []sample, baselines map[string]rates) verdict.Work {
	last := samples[len(samples)-1]
	span := last.at.Sub(samples[0].at)

	signs := verdict.Work{IsQuiet: span >= verdict.IdleLimit}
	for _, s := range samples {
		signs.IsQuiet = signs.IsQuiet && s.isComplete
		signs.HasExternalDB = signs.HasExternalDB || connectsOutside(s.sockets)
	}

	for i, c := range increases(samples) {
		current := c.perMinute(max(span, time.Minute)) // a shorter span is not scaled up to a minute
		baseline := baselines[i.Replica]
		// The old instance's CPU time and reads came from serving clients. A migration might stay below those rates and then look idle, so a new
		// instance gets no baseline for them.
		if i.IsNew {
			baseline.cpu = 0
			baseline.read = 0
		}

		writesMuch := current.written >= busyBytes+2*baseline.written
		if writesMuch {
			signs.LastProgress = last.at
		}
		if writesMuch || current.read >= busyBytes+2*baseline.read || current.cpu >= busyCPU.Seconds()+2*baseline.cpu {
			signs.IsQuiet = false
		}
		signs.HasExternalDB = signs.HasExternalDB || c.failedConnects > 0
	}
	return signs
}

// increases returns how much the counters of each instance have grown over the samples.
func increases(samples []sample) map[Instance]counters {
	all := map[Instance]counters{}
	previous := map[Instance]counters{}
	for _, s := range samples {
		for i, now := range s.counters {
			if before, isKnown := previous[i]; isKnown {
				all[i] = all[i].addIncrease(before, now)
			}
			previous[i] = now
		}
	}
	return all
}

// connectsOutside reports whether there is a connection to something outside the stack, such as an external database. A connection counts as internal if
// the stack listens on the port of either end. Ports 80 and 443 are ignored, because such connections are mostly update checks.
func connectsOutside(all []sockets.Socket) bool {
	isListening := map[uint16]bool{}
	for _, s := range all {
		if s.State == sockets.Listening {
			isListening[s.Local.Port()] = true
		}
	}

	return slices.ContainsFunc(all, func(s sockets.Socket) bool {
		to := s.Remote.Port()
		return !isListening[s.Local.Port()] && !isListening[to] && to != 80 && to != 443
	})
}
