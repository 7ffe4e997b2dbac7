package work

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file collects the samples, by reading /proc in each instance. A sample holds the CPU, disk and network counters of all instances at one moment.

const (
	minSampleInterval = 4 * time.Second // Signs returns its previous result if it is called again sooner
	sampleTimeout     = 10 * time.Second
)

// Files reads files in an instance's /proc. The counters that Incus itself provides either lack disk I/O, or require permission to read all metrics of
// the server.
type Files interface {
	sockets.Files
	ReadInstanceProcesses(ctx context.Context, instance string, files ...string) ([]byte, error)
}

// Instance is a running instance of one of the Apps in the rollout.
type Instance struct {
	Name    string
	Replica string // identifies the App and the replica; an instance and its replacement have the same value
	Started int64  // start time, in Unix seconds
	IsNew   bool   // this rollout has created the instance
}

// Meter measures the activity of the instances of one rollout. The health gates of all these instances share it, and may call it concurrently.
type Meter struct {
	files         Files
	clock         retry.Clock
	listInstances func(context.Context) ([]Instance, error)
	readOutput    func(ctx context.Context, instance string) string

	lock            chan struct{} // used as a mutex for the fields below
	baselineSamples []sample      // taken before the update
	samples         []sample      // taken by Signs during the last minute
	loggedSteps     stepCounters  // the step counters that the new instances have logged so far
	latestSigns     verdict.Work  // the latest result of Signs
}

// NewMeter returns a Meter for the instances that list returns. output returns the latest lines that an instance has logged.
func NewMeter(files Files, clock retry.Clock, list func(context.Context) ([]Instance, error), output func(context.Context, string) string) *Meter {
	return &Meter{files: files, clock: clock, listInstances: list, readOutput: output, lock: make(chan struct{}, 1), loggedSteps: stepCounters{}}
}

// SampleBefore takes a sample for the baseline, and must be called while the instances still do their usual work. One call yields their averages since
// they started, and a second call adds their current rates.
func (m *Meter) SampleBefore(ctx context.Context, instances []Instance) {
	m.lock <- struct{}{}
	defer func() { <-m.lock }()
	m.baselineSamples = append(m.baselineSamples, m.takeSample(ctx, instances, m.readProcesses))
}

// Signs takes a sample and returns the signs of work over the last minute. It can only detect activity since its first call.
func (m *Meter) Signs(ctx context.Context) verdict.Work {
	m.lock <- struct{}{}
	defer func() { <-m.lock }()
	if len(m.samples) > 0 && m.clock.Now().Sub(m.samples[len(m.samples)-1].at) < minSampleInterval {
		return m.latestSigns
	}

	ctx, stop := context.WithTimeout(ctx, sampleTimeout)
	defer stop()
	instances, err := m.listInstances(ctx)
	latest := m.takeSample(ctx, instances, m.readAll)
	latest.isComplete = err == nil && len(latest.counters) == len(instances) // an error only makes the sample incomplete
	m.samples = lastMinute(append(m.samples, latest))

	// Progress means many writes, or a higher step counter in the log of a new instance. Without new progress, signs.LastProgress keeps its earlier
	// value.
	signs := evaluate(m.samples, computeBaselines(m.baselineSamples))
	if signs.LastProgress.IsZero() {
		signs.LastProgress = m.latestSigns.LastProgress
	}
	for _, i := range instances {
		if i.IsNew && m.loggedSteps.advances(i.Name, m.readOutput(ctx, i.Name)) {
			signs.LastProgress = latest.at
		}
	}
	m.latestSigns = signs
	return signs
}

// readFunc reads the counters of an instance, and possibly its sockets.
type readFunc func(ctx context.Context, instance string) (counters, []sockets.Socket, error)

// takeSample reads all instances concurrently. It leaves out the instances that can't be read.
func (m *Meter) takeSample(ctx context.Context, instances []Instance, read readFunc) sample {
	ctx, stop := context.WithTimeout(ctx, sampleTimeout)
	defer stop()
	s := sample{counters: map[Instance]counters{}}

	var (
		mu      sync.Mutex
		reading sync.WaitGroup
	)
	for _, i := range instances {
		reading.Go(func() {
			c, open, err := read(ctx, i.Name)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				s.counters[i] = c
				s.sockets = append(s.sockets, open...)
			}
		})
	}
	reading.Wait()

	s.at = m.clock.Now()
	return s
}

// readProcesses is a readFunc that reads only the CPU and disk counters.
func (m *Meter) readProcesses(ctx context.Context, instance string) (counters, []sockets.Socket, error) {
	processes, err := m.files.ReadInstanceProcesses(ctx, instance, "stat", "io")
	if err != nil {
		return counters{}, nil, err
	}
	c, err := parseProcesses(string(processes))
	return c, nil, err
}

// readAll is a readFunc that also reads the failed connection attempts and the sockets.
func (m *Meter) readAll(ctx context.Context, instance string) (counters, []sockets.Socket, error) {
	c, _, err := m.readProcesses(ctx, instance)
	if err != nil {
		return counters{}, nil, err
	}
	tables, err := sockets.ReadTables(ctx, m.files, instance, "snmp")
	if err != nil {
		return counters{}, nil, err
	}

	c.failedConnects = parseFailedConnects(string(tables))
	return c, sockets.Parse(tables), nil
}

var (
	// statLine captures utime, stime, cutime and cstime; see proc_pid_stat(5). The process name in parentheses may contain any character.
	statLine = regexp.MustCompile(`(?m)^\d+ \(.*\)(?: \S+){11} (\d+) (\d+) (\d+) (\d+) `)
	ioLine   = regexp.MustCompile(`(?m)^(read|write)_bytes: (\d+)$`)
)

// parseProcesses sums the counters in the concatenated /proc/PID/stat and /proc/PID/io files of all processes. The counters of a parent include those of
// its children that have exited.
func parseProcesses(text string) (c counters, err error) {
	const tick = 10 * time.Millisecond // the unit of the CPU times in /proc
	stats := statLine.FindAllStringSubmatch(text, -1)
	ios := ioLine.FindAllStringSubmatch(text, -1)
	if len(stats) == 0 || len(ios) == 0 {
		return c, errors.New("the instance shows no counters")
	}

	for _, match := range stats {
		for _, ticks := range match[1:] {
			c.cpu += time.Duration(parseInt(ticks)) * tick
		}
	}
	for _, match := range ios {
		if match[1] == "read" {
			c.read += parseInt(match[2])
		} else {
			c.written += parseInt(match[2])
		}
	}
	return c, nil
}

// parseFailedConnects returns the number of failed TCP connection attempts in /proc/net/snmp. For each protocol, that file has one line with column names and
// one with values.
func parseFailedConnects(text string) int64 {
	column := -1
	for line := range strings.Lines(text) {
		switch fields := strings.Fields(line); {
		case !strings.HasPrefix(line, "Tcp: "):
		case column < 0: // the line with the names
			column = slices.Index(fields, "AttemptFails")
		case column < len(fields):
			return parseInt(fields[column])
		}
	}
	return 0
}

func parseInt(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // the kernel writes only numbers there
	return n
}
