package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/rpc"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

// queue runs jobs as soon as their server is ready and there is room.
type queue struct {
	folder string // for the programs of this run
	build  sync.Mutex

	mu               sync.Mutex
	waiting, running []*job
	ended            int
	workers          map[string]*rpc.Client // of the servers that are ready
}

// runJobs returns the number of jobs that have run to their end.
func runJobs(ctx context.Context, jobs []*job) int {
	q := &queue{folder: must(os.MkdirTemp(ledger, "run-")), waiting: slices.Clone(jobs), workers: map[string]*rpc.Client{}}
	defer os.RemoveAll(q.folder)
	output("cp", must(os.Executable()), filepath.Join(q.folder, "suite")) // tools/incus7 sees only the repository
	slices.SortStableFunc(q.waiting, func(a, b *job) int { return cmp.Compare(b.urgency(), a.urgency()) })
	var servers, runners sync.WaitGroup
	defer servers.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	for n, j := range jobs {
		if !slices.ContainsFunc(jobs[:n], j.sharesServer) {
			servers.Add(1)
			go q.connect(ctx, j, servers.Done)
		}
	}
	for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		j, worker, more := q.next()
		if !more {
			break
		}
		if j != nil {
			runners.Go(func() { q.run(ctx, j, worker) })
		}
	}
	runners.Wait()
	return q.ended
}

func (j *job) sharesServer(other *job) bool { return j.server.name == other.server.name }

// urgency puts what has failed first, and then the long jobs, so that none is left for the end.
func (j *job) urgency() time.Duration {
	switch {
	case j.last.Took > 0 && !j.last.Passed:
		return 24 * time.Hour
	case j.last.Took == 0 && j.subtests:
		return 3 * time.Minute
	}
	return cmp.Or(j.last.Took, time.Minute+time.Duration(len(j.tests))*time.Second)
}

func (q *queue) connect(ctx context.Context, first *job, ended func()) {
	worker, err := first.server.start(ctx, q.folder, ended)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.workers[first.server.name] = worker
	if err != nil {
		fmt.Println(err)
		q.waiting = slices.DeleteFunc(q.waiting, first.sharesServer)
	}
}

// next takes a job that can start now; nil if there is none. A job that needs its server alone comes after the others of that server.
// A real test needs about a third of a core, and a job in memory at least a whole one.
func (q *queue) next() (next *job, worker *rpc.Client, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	inMemory := func(j *job) bool { return j.server.name == memory.name }
	onServers := len(q.running) - count(q.running, inMemory)
	at := slices.IndexFunc(q.waiting, func(j *job) bool {
		before := func(other *job) bool { return j.sharesServer(other) && !other.alone }
		switch {
		case q.workers[j.server.name] == nil:
			return false
		case inMemory(j):
			return count(q.running, inMemory) < max(1, runtime.NumCPU()-onServers/3)
		case j.alone && count(q.running, j.sharesServer)+count(q.waiting, before) > 0:
			return false
		}
		return onServers < 2*runtime.NumCPU()
	})
	if at < 0 {
		return nil, nil, len(q.waiting) > 0
	}
	next = q.waiting[at]
	q.waiting, q.running = slices.Delete(q.waiting, at, at+1), append(q.running, next)
	return next, q.workers[next.server.name], true
}

func count(jobs []*job, matches func(*job) bool) (n int) {
	for _, j := range jobs {
		if matches(j) {
			n++
		}
	}
	return n
}

func (q *queue) run(ctx context.Context, j *job, worker *rpc.Client) {
	r := j.nextRun()
	arguments, err := q.command(ctx, j, r)
	began := time.Now()
	if err == nil {
		err = worker.Call("Worker.Run", Command{arguments, j.file(".log")}, new(bool))
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.running = slices.DeleteFunc(q.running, func(other *job) bool { return other == j })
	if ctx.Err() != nil {
		return
	}
	q.ended++
	r.Passed, r.Took = err == nil, time.Since(began)
	j.record(r)
	if err != nil {
		log, _ := os.ReadFile(j.file(".log"))
		check(os.WriteFile(j.file(".failed.log"), log, 0o644))
		lines := slices.DeleteFunc(strings.Split(string(log), "\n"), isProgress.MatchString)
		fmt.Printf("%s\n%v\n", strings.Join(lines[max(0, len(lines)-60):], "\n"), err)
	}
	fmt.Printf("%-6s %4.0f s  %s\n", j.verdict(), j.last.Took.Seconds(), j)
}

// command compiles a job, unless an earlier one needed the same program, and returns its command.
func (q *queue) command(ctx context.Context, j *job, r result) ([]string, error) {
	if j.tests == nil {
		return []string{"make", j.name}, nil
	}
	flags, variables := []string{"-tags", ""}, []string{"CGO_ENABLED=0", fmt.Sprint("SEED=", r.Seed), "TORTURE="}
	run := []string{"-test.v", "-test.paniconexit0", "-test.testlogfile=" + must(filepath.Abs(j.file(".files"))), "-test.timeout=1h"}
	if j.server.name != memory.name {
		flags, run = []string{"-tags", "lab"}, append(run, "-test.parallel=1") // only the queue decides how many tests run at once
	}
	switch j.variant {
	case "race":
		flags, variables = []string{"-race"}, append(variables, "CGO_ENABLED=1", "GORACE=atexit_sleep_ms=0")
	case "torture":
		variables = append(variables, "TORTURE=1")
	}
	if r.Whole && (j.variant == "torture" || (j.variant == "" && j.server.name != memory.name)) {
		variables, run = append(variables, "TORTURE=all"), append(run, "-test.timeout=0")
	}
	program := must(filepath.Abs(filepath.Join(q.folder, hash(append(flags, j.dir)...)+".test")))
	q.build.Lock() // two builds would compile their common imports twice
	defer q.build.Unlock()
	if _, err := os.Stat(program); err != nil {
		arguments := slices.Concat([]string{"test", "-c", "-vet=off", "-ldflags=-s -w", "-o", program}, flags, []string{"./" + j.dir})
		build := exec.CommandContext(ctx, "go", arguments...)
		build.Env = append(os.Environ(), variables...)
		if out, err := build.CombinedOutput(); err != nil {
			return nil, errors.Join(err, os.WriteFile(j.file(".log"), out, 0o644))
		}
	}
	return slices.Concat(j.prefix, []string{"env", "-C", j.dir}, variables, []string{program, "-test.run=^(" + strings.Join(j.tests, "|") + ")$"}, run), nil
}
