//go:build lab

package bench

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// row is a line of a table.
type row struct {
	what            string
	unit            string    // of the results
	goal            float64   // the highest median; 0 for none
	provider, floor []float64 // seconds; empty for a figure without a floor
	results         []float64
	section         section
}

var rows []*row

// record adds a measurement to a row. A missed goal doesn't fail the benchmark, because speed depends on the machine.
func record(what, unit string, goal, result float64) *row {
	at := slices.IndexFunc(rows, func(r *row) bool { return r.what == what })
	if at < 0 {
		at, rows = len(rows), append(rows, &row{what: what, unit: unit, goal: goal})
	}
	rows[at].results = append(rows[at].results, result)
	return rows[at]
}

// compareWithDocker adds a pair to a row of the first table.
func compareWithDocker(what string, goal float64, provider, docker time.Duration) {
	compare(what, goal, provider, docker).section = besideDocker
}

// compare adds a pair to a row.
func compare(what string, goal float64, provider, floor time.Duration) *row {
	r := record(what, "×", goal, provider.Seconds()/floor.Seconds())
	r.provider, r.floor = append(r.provider, provider.Seconds()), append(r.floor, floor.Seconds())
	fmt.Printf("%s: %.2f s beside %.2f s\n", what, provider.Seconds(), floor.Seconds())
	return r
}

// inTurn measures a pair. Every second pair begins with the provider.
func inTurn(pair int, provider, floor func()) {
	if pair%2 == 0 {
		provider, floor = floor, provider
	}
	provider()
	floor()
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

// cells returns the columns of the row in a table. The last one is the goal.
func (r *row) cells() []string {
	format := "%.0f"
	if r.unit == "×" || r.unit == " s" || r.unit == " %" {
		format = "%.2f"
	}
	if r.section == atRest && r.unit == " MB" {
		format = "%.1f"
	}
	var provider, floor, spread, goal string
	if len(r.floor) > 0 {
		column := format + strings.Replace(r.unit, "×", " s", 1) // a ratio is one of times
		provider, floor = fmt.Sprintf(column, median(r.provider)), fmt.Sprintf(column, median(r.floor))
	}
	if len(r.results) > 1 {
		spread = fmt.Sprintf(format+" to "+format+" in %d runs", slices.Min(r.results), slices.Max(r.results), len(r.results))
	}
	if r.goal > 0 {
		goal = fmt.Sprintf("%v%s: %s", r.goal, r.unit, map[bool]string{true: "met", false: "**missed**"}[median(r.results) <= r.goal])
	}
	return []string{r.what, provider, floor, fmt.Sprintf(format, median(r.results)) + r.unit, spread, goal}
}
