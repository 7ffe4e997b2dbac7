package work

import "time"

// rates are what an instance does in a minute.
type rates struct {
	cpu           float64 // seconds
	read, written float64 // bytes
}

func (c counters) perMinute(span time.Duration) rates {
	return rates{c.cpu.Seconds() / span.Minutes(), float64(c.read) / span.Minutes(), float64(c.written) / span.Minutes()}
}

const (
	// shortestWindow is the least time between two samples that gives a rate.
	shortestWindow = 300 * time.Millisecond
	// settledAge is the age from which the start of an instance no longer dominates its average.
	settledAge = time.Hour
	// peakFactor is how far the present rate may exceed the average before it counts as a burst.
	peakFactor = 4
)

// baselinesOf returns what each replica did before the update, from one or two samples.
//
// The time between the samples is only seconds, so it may catch a burst, such as a checkpoint of a database, or miss a program that writes twice a
// minute. The average since the start therefore bounds the present rate on both sides.
func baselinesOf(before []sample) map[string]rates {
	if len(before) == 0 {
		return nil
	}
	first, last := before[0], before[len(before)-1]
	window := last.at.Sub(first.at)
	grown := growth(before)

	all := map[string]rates{}
	for i, total := range first.counters {
		var present rates
		if window >= shortestWindow {
			present = grown[i].perMinute(window)
		}

		age := max(first.at.Sub(time.Unix(i.Started, 0)), time.Second)
		average := total.perMinute(age)
		bounded := func(present, average float64) float64 {
			if age >= settledAge {
				present = max(present, average)
			}
			return min(present, peakFactor*average)
		}
		all[i.Replica] = rates{bounded(present.cpu, average.cpu), bounded(present.read, average.read), bounded(present.written, average.written)}
	}
	return all
}
