//go:build lab

package bench

import (
	"cmp"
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
	section         string // empty for that of the make target
}

// The sections that one benchmark measures whole.
const (
	besideDocker = "Beside Docker"
	withDefaults = "With default settings"
	links        = "Between nodes"
	wholeHome    = "A whole home"
	atRest       = "At rest"
	pageCheck    = "The page check"
)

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

func (r *row) String() string {
	format := "%.0f"
	if r.unit == "×" || r.unit == " s" {
		format = "%.2f"
	}
	if r.section == atRest && r.unit == " MB" {
		format = "%.1f"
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

// table returns rows as Markdown, with what they were measured on.
func table(columns string, of []*row) string {
	text := "\n" + columns + "\n| --- | --- | --- | --- | --- | --- |\n"
	for _, r := range of {
		text += r.String()
	}
	processor := firstLine("sed -n 's/^model name[^:]*: //p' /proc/cpuinfo")
	text += fmt.Sprintf("\n- Machine: %d cores of %s, Linux %s\n", runtime.NumCPU(), processor, firstLine("uname -r | cut -d- -f1"))
	cli := firstLine(`"$TF_ACC_TERRAFORM_PATH" version`)
	commit := cmp.Or(earlier, os.Getenv("COMMIT"))
	return text + fmt.Sprintf("- Versions: provider %s, Incus %s, %s, %s\n", commit, firstLine("incus --version"), cli, runtime.Version())
}

// TestMain prints the results. It replaces each section of RESULTS.md that the run has measured whole.
func TestMain(m *testing.M) {
	failed := m.Run() != 0
	publish := func(section, title, columns string) {
		measured := slices.DeleteFunc(slices.Clone(rows), func(r *row) bool { return r.section != section })
		if len(measured) == 0 {
			return
		}
		text := table(columns, measured)
		fmt.Print(text)
		if failed || title == "" || earlier != "" {
			return
		}
		if err := replaceSection("RESULTS.md", title, text); err != nil {
			log.Fatal(err)
		}
	}
	const withFloor = "| measured | provider | floor | median | spread | goal |"
	target := map[string]string{".": "make bench", "^BenchmarkData": "make bench-data"}[flag.Lookup("test.bench").Value.String()]
	publish(besideDocker, besideDocker, "| measured | this provider | Docker | ratio | spread | goal |")
	publish(withDefaults, withDefaults, withFloor)
	publish("", target, withFloor)
	publish(links, links, withFloor)
	publish(pageCheck, pageCheck, withFloor)
	publish(atRest, atRest, "| measured | this provider | Docker | result | spread | goal |")
	publish(wholeHome, wholeHome, "| measured | this home | beside | result | spread | goal |")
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
