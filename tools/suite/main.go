// Command suite runs a suite of tests for make, without the jobs that have passed on the present code:
//
//	go run ./tools/suite SUITE     RUN=pattern runs only the jobs with such a test, even if they have passed
//	go run ./tools/suite status    tells which suites haven't seen the present code
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"os/signal"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) == 3 && os.Args[1] == "worker" {
		work(os.Args[2])
		return
	}
	name := os.Args[len(os.Args)-1]
	if _, err := strconv.Atoi(os.Getenv("TORTURE")); err == nil && os.Getenv("SEED") == "" { // its earlier spelling
		check(os.Setenv("SEED", os.Getenv("TORTURE")))
	}
	check(os.MkdirAll(ledger, 0o755))
	all := suites(readSource())
	for _, j := range slices.Concat(slices.Collect(maps.Values(all))...) {
		j.load()
	}
	switch {
	case name == "status":
		status(all)
	case all[name] == nil:
		log.Fatalf("usage: suite status|%s", strings.Join(slices.Sorted(maps.Keys(all)), "|"))
	case !run(name, all[name]):
		os.Exit(1)
	}
}

// run reports whether all jobs have passed.
func run(name string, jobs []*job) bool {
	began := time.Now()
	var due, waiting []*job
	if pattern, _, _ := strings.Cut(os.Getenv("RUN"), "/"); pattern != "" {
		jobs = only(jobs, named(pattern))
		if due = jobs; len(jobs) == 0 {
			log.Fatalf("%s has no test that matches %s", name, pattern)
		}
	} else {
		waiting = only(jobs, func(j *job) bool { return j.waits() && !j.passed() })
		jobs = only(jobs, func(j *job) bool { return !j.waits() })
		due = only(jobs, (*job).due)
	}
	fmt.Printf("%s: %d of %d jobs are due; SEED=%d\n", name, len(due), len(jobs), sample.Seed())
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	ran := runJobs(ctx, due)

	fmt.Printf("\n%s took %s%s\n", name, time.Since(began).Round(time.Second), figures(jobs))
	listProblems(jobs)
	if ran < len(due) {
		fmt.Printf("%d jobs have not run. `make %s` continues with them.\n", len(due)-ran, name)
	}
	if len(waiting) > 0 {
		fmt.Printf("%d more jobs wait for their turn. `make %s TURNS=all` runs them.\n", len(waiting), name)
	}
	if count(jobs, (*job).flaky) > 0 {
		fmt.Println("A flaky job has both passed and failed on the same code. Fix the cause in its log. If that was this machine, run `make clean`.")
	}
	passed := count(jobs, (*job).passed)
	fmt.Printf("%d passed, %d failed\n", passed, count(jobs, (*job).failed))
	return passed == len(jobs) && ran == len(due)
}

func status(all map[string][]*job) {
	var problems []*job
	for _, name := range []string{"test", "test-all", "torture", "test-host"} {
		jobs := all[name]
		if missing := len(jobs) - count(jobs, (*job).passed); missing > 0 {
			fmt.Printf("make %-10s %d of %d jobs have not passed on this code\n", name, missing, len(jobs))
		} else {
			fmt.Printf("make %-10s all %d jobs have passed on this code\n", name, len(jobs))
		}
		if waiting := count(jobs, func(j *job) bool { return j.waits() && !j.passed() }); waiting > 0 {
			fmt.Printf("%16s%d of them wait for their turn; TURNS=all runs them\n", "", waiting)
		}
		if samples := count(jobs, (*job).passedSample); samples > 0 {
			fmt.Printf("%16s%d have passed with a sample of their cases; another seed runs another sample\n", "", samples)
		}
		if name != "test" { // test-all includes it
			problems = append(problems, jobs...)
		}
	}
	listProblems(problems)
}

func only(jobs []*job, matches func(*job) bool) []*job {
	return slices.DeleteFunc(slices.Clone(jobs), func(j *job) bool { return !matches(j) })
}

func listProblems(jobs []*job) {
	for _, j := range jobs {
		if j.failed() {
			fmt.Printf("%-6s %s (SEED=%d): %s\n", j.verdict(), j, j.last.Seed, j.file(".failed.log"))
		}
	}
}

var (
	isProgress = regexp.MustCompile(`^\s*(=== |--- PASS)|SEED=\d+ repeats|torture: `)
	figure     = regexp.MustCompile(`(\w+)=(\d+)\b`)
)

// figures adds up what tests log in lines such as "totals: same=3", and the torture tests in lines such as "torture: kills=3".
func figures(jobs []*job) (text string) {
	sums := map[string]int{}
	for _, j := range jobs {
		log, _ := os.ReadFile(j.file(".log"))
		for line := range strings.Lines(string(log)) {
			if _, rest, found := strings.Cut(line, cmp.Or(j.variant, "totals")+": "); found && j.seen() {
				for _, m := range figure.FindAllStringSubmatch(rest, -1) {
					sums[m[1]] += must(strconv.Atoi(m[2]))
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sums)) {
		text = fmt.Sprintf("%s %s=%d", cmp.Or(text, ";"), name, sums[name])
	}
	return text
}

func output(name string, arguments ...string) []byte {
	cmd := exec.Command(name, arguments...)
	cmd.Stderr = os.Stderr
	return must(cmd.Output())
}

func check(err error) {
	if err != nil {
		log.Fatal("suite: ", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
