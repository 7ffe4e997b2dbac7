//go:build lab

package bench

import (
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
)

// row is a line of RESULTS.md.
type row struct {
	what            string
	unit            string    // of the results
	goal            float64   // the highest median; 0 for none
	provider, floor []float64 // seconds; empty for a figure without a floor
	results         []float64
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

// compare adds a pair to a row.
func compare(what string, goal float64, provider, floor time.Duration) {
	r := record(what, "×", goal, provider.Seconds()/floor.Seconds())
	r.provider, r.floor = append(r.provider, provider.Seconds()), append(r.floor, floor.Seconds())
	fmt.Printf("%s: %.2f s beside %.2f s\n", what, provider.Seconds(), floor.Seconds())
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

func (r *row) String() string {
	format := "%.0f"
	if r.unit == "×" || r.unit == " s" {
		format = "%.2f"
	}
	var provider, floor, spread, goal string
	if len(r.floor) > 0 {
		provider, floor = fmt.Sprintf("%.2f s", median(r.provider)), fmt.Sprintf("%.2f s", median(r.floor))
	}
	if len(r.results) > 1 {
		spread = fmt.Sprintf(format+" to "+format+" in %d", slices.Min(r.results), slices.Max(r.results), len(r.results))
	}
	if r.goal > 0 {
		goal = fmt.Sprintf("%v%s: %s", r.goal, r.unit, map[bool]string{true: "met", false: "**missed**"}[median(r.results) <= r.goal])
	}
	return fmt.Sprintf("| %s | %s | %s | "+format+"%s | %s | %s |\n", r.what, provider, floor, median(r.results), r.unit, spread, goal)
}

const table = `
- Machine: %d cores of %s, Linux %s
- Versions: provider %s, Incus %s, %s, %s

| measured | provider | floor | median | spread | goal |
| --- | --- | --- | --- | --- | --- |
`

// TestMain prints the results. After a complete run, it replaces their section of RESULTS.md.
func TestMain(m *testing.M) {
	failed := m.Run() != 0
	if len(rows) == 0 {
		return
	}
	text := fmt.Sprintf(table, runtime.NumCPU(), firstLine("sed -n 's/^model name[^:]*: //p' /proc/cpuinfo"), firstLine("uname -r | cut -d- -f1"),
		os.Getenv("COMMIT"), firstLine("incus --version"), firstLine(`"$TF_ACC_TERRAFORM_PATH" version`), runtime.Version())
	for _, r := range rows {
		text += r.String()
	}
	fmt.Print(text)
	title, complete := map[string]string{".": "make bench", "^BenchmarkData": "make bench-data"}[flag.Lookup("test.bench").Value.String()]
	if failed || !complete {
		return
	}
	if err := replaceSection("RESULTS.md", title, text); err != nil {
		log.Fatal(err)
	}
}

func replaceSection(file, title, text string) error {
	old, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	const heading = "\n## "
	sections := strings.Split(string(old), heading)
	at := slices.IndexFunc(sections, func(section string) bool { return strings.HasPrefix(section, title+"\n") })
	if at < 0 {
		at, sections = len(sections), append(sections, "")
	}
	sections[at] = title + "\n" + text
	return os.WriteFile(file, []byte(strings.Join(sections, heading)), 0o644)
}

// firstLine returns the first line of a shell command's output.
func firstLine(command string) string {
	out, err := exec.Command("sh", "-c", command).Output()
	if err != nil {
		return "unknown"
	}
	line, _, _ := strings.Cut(string(out), "\n")
	return line
}
