//go:build linux

package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"time"
)

// table has one row for each step.
type table struct{ rows [][4]string }

// row ends a step with its result.
func (t *table) row(step string, took time.Duration, traffic, outcome string) {
	if traffic == "" {
		fmt.Printf("\nResult: %s\n", outcome)
		traffic = "-"
	} else {
		fmt.Printf("\nResult: %s; %s\n", outcome, traffic)
	}
	t.rows = append(t.rows, [4]string{step, fmt.Sprintf("%.0fs", took.Seconds()), traffic, outcome})
}

func (t *table) print(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(w, "STEP\tTIME\tCLIENTS\tOUTCOME")
	for _, r := range t.rows {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", r[0], r[1], r[2], r[3])
	}
	_ = w.Flush()
}
