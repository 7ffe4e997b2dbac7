package work

import "time"

// This file computes the baseline: the normal activity of each replica before the update, with which its later activity is compared.

// rates holds the resource usage of an instance per minute.
type rates struct {
	cpu           float64 // seconds
	read, written float64 // bytes
}

func (c counters) perMinute(span time.Duration) rates {
	return rates{c.cpu.Seconds() / span.Minutes(), float64(c.read) / span.Minutes(), float64(c.written) / span.Minutes()}
}

const (
	// shortestWindow is the minimum time between two samples from which a rate is computed.
	shortestWindow = 300 * time.Millisecond
	// settledAge is the uptime after which the work of starting up no longer dominates an instance's average.
	settledAge = time.Hour
	// peakFactor is the factor by which the current rate may exceed the average before it counts as a burst.
	peakFactor = 4
)

// computeBaselines returns the baseline of each replica, keyed by Instance.Replica, from one or two samples that were taken before the update.
//
// The samples are only seconds apart, so the current rate may include a burst, such as a database checkpoint, or miss a program that writes twice a
// minute. The average since the instance started therefore limits it: the baseline is at most peakFactor times the average and, after settledAge, at
// least the average.
func computeBaselines(before []sample) map[string]rates {
	if len(before) == 0 {
		return nil
	}
	first, last := before[0], before[len(before)-1]
	window := last.at.Sub(first.at)
	grown := increases(before)

	all := map[string]rates{}
	for i, total := range first.counters {
		var current rates
		if window >= shortestWindow {
			current = grown[i].perMinute(window)
		}

		age := max(first.at.Sub(time.Unix(i.Started, 0)), time.Second)
		average := total.perMinute(age)
		bounded := func(current, average float64) float64 {
			if age >= settledAge {
				current = max(current, average)
			}
			return min(current, peakFactor*average)
		}
		all[i.Replica] = rates{bounded(current.cpu, average.cpu), bounded(current.read, average.read), bounded(current.written, average.written)}
	}
	return all
}
