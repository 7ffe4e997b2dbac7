package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/lab/sample"
)

// ledger is the folder with the last result and the last log of each job.
const ledger = "bin/suite"

// A job is one process: a real test, the other tests of a package, or a make target.
type job struct {
	server   server
	variant  string   // "race", "tofu" or "torture"; empty for none
	prefix   []string // command that runs the test
	name     string
	dir      string
	tests    []string
	code     string // hash of its source code
	alone    bool   // it needs its server for itself
	subtests bool
	subject  string // the file and the name of a real test, or the name of a whole table
	turn     int    // from 1, see turns; 0 for the core

	last result
}

// result is the last run of a job.
type result struct {
	Code   string
	Files  []string // what the job has read in the repository, and server.descriptions
	Inputs string   // hash of Files
	Passed bool
	Flaky  bool // it has also failed on this code
	Seed   int
	Whole  bool // with TORTURE=all
	Sample bool // Seed has chosen its cases
	Took   time.Duration
}

func (j *job) String() string {
	return strings.Join(strings.Fields(j.server.name+" "+j.variant+" "+j.name), " ")
}

func (j *job) file(extension string) string {
	return filepath.Join(ledger, strings.NewReplacer(" ", "-", "/", ".").Replace(j.String())+extension)
}

func (j *job) load() {
	text, _ := os.ReadFile(j.file(".json")) // without it, the job has never run
	_ = json.Unmarshal(text, &j.last)
}

// seen reports whether the last result is one of the present code.
func (j *job) seen() bool { return j.last.Code == j.code && j.last.Inputs == hashFiles(j.last.Files) }

// A flaky job has failed, even if its last run has passed.
func (j *job) passed() bool { return j.seen() && j.last.Passed && !j.last.Flaky }
func (j *job) failed() bool { return j.seen() && !j.passed() }
func (j *job) flaky() bool  { return j.last.Flaky && j.seen() }

// passedSample reports whether the job has passed, but only with a sample of its cases.
func (j *job) passedSample() bool { return j.passed() && j.last.Sample }

// due reports whether a suite has to run the job.
func (j *job) due() bool {
	otherSample := j.last.Sample && j.last.Seed != sample.Seed()
	largerTable := sample.All() && !j.last.Whole
	return !j.passed() || os.Getenv("SEED") != "" || otherSample || largerTable
}

// nextRun returns the seed and the extent of the job's tables. After a failure they stay, also on new code: another sample would hide it.
func (j *job) nextRun() result {
	if j.last.Code == "" || j.last.Passed || os.Getenv("SEED") != "" {
		return result{Seed: sample.Seed(), Whole: sample.All()}
	}
	return result{Seed: j.last.Seed, Whole: sample.All() || j.last.Whole}
}

func (j *job) verdict() string {
	switch {
	case !j.last.Passed:
		return "FAILED"
	case j.last.Flaky:
		return "FLAKY"
	}
	return "ok"
}

// tellsSeed matches what a test logs if the seed chooses its cases.
var tellsSeed = regexp.MustCompile(`SEED=\d+ repeats`)

func (j *job) record(r result) {
	r.Code, r.Flaky = j.code, j.flaky() || (j.seen() && j.last.Seed == r.Seed && j.last.Whole == r.Whole && j.last.Passed != r.Passed)
	log, _ := os.ReadFile(j.file(".log")) // it is missing only if the job could not start
	r.Sample = tellsSeed.Match(log)
	r.Files = append(j.filesRead(), j.server.descriptions()...)
	r.Inputs = hashFiles(r.Files)
	j.last = r
	check(os.WriteFile(j.file(".json"), must(json.Marshal(r)), 0o644))
}

// filesRead returns the files of the repository that are in the log of -test.testlogfile. The cache of `go test` relies on the same log.
func (j *job) filesRead() (files []string) {
	log, _ := os.ReadFile(j.file(".files")) // a make target has none
	for line := range strings.Lines(string(log)) {
		path, opened := strings.CutPrefix(strings.TrimSpace(line), "open ")
		if relative, err := filepath.Rel(must(filepath.Abs(j.dir)), path); err == nil {
			path = relative
		}
		if path = filepath.Join(j.dir, path); opened && filepath.IsLocal(path) && !strings.HasPrefix(path+"/", "bin/") && !strings.HasPrefix(path, ".git") {
			files = append(files, path)
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(files)))
}
