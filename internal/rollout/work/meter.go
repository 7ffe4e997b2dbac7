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

const (
	samplePause = 4 * time.Second
	sampleLimit = 10 * time.Second
)

// Files reads /proc of an instance. The counters of Incus itself have no disk, or need the right to read all metrics of the server.
type Files interface {
	sockets.Files
	ReadInstanceProcesses(ctx context.Context, instance string, files ...string) ([]byte, error)
}

// Instance is a running instance of the rollout's group.
type Instance struct {
	Name    string
	Replica string // identifies its App and its replica, which its successor shares
	Started int64  // in Unix time
	IsNew   bool   // the rollout has created it
}

// Meter watches the instances of one rollout. All their gates share it.
type Meter struct {
	files  Files
	clock  retry.Clock
	list   func(context.Context) ([]Instance, error)
	output func(ctx context.Context, instance string) string

	turn     chan struct{} // guards the rest
	before   []sample      // from before the update
	samples  []sample
	progress progress
	signs    verdict.Work
}

// NewMeter returns a Meter for the instances that list returns. output returns the latest lines that an instance has logged.
func NewMeter(files Files, clock retry.Clock, list func(context.Context) ([]Instance, error), output func(context.Context, string) string) *Meter {
	return &Meter{files: files, clock: clock, list: list, output: output, turn: make(chan struct{}, 1), progress: progress{}}
}

// SampleBefore reads the counters of instances that still do their usual work. One call gives their averages since they started, and a second one
// their present rates.
func (m *Meter) SampleBefore(ctx context.Context, instances []Instance) {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.before = append(m.before, m.sample(ctx, instances, m.readProcesses))
}

// Signs reads the counters, unless it has just done so. It knows only what has happened since its first call.
func (m *Meter) Signs(ctx context.Context) verdict.Work {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	if len(m.samples) > 0 && m.clock.Now().Sub(m.samples[len(m.samples)-1].at) < samplePause {
		return m.signs
	}

	ctx, stop := context.WithTimeout(ctx, sampleLimit)
	defer stop()
	instances, err := m.list(ctx)
	latest := m.sample(ctx, instances, m.read)
	latest.isComplete = err == nil && len(latest.counters) == len(instances)
	m.samples = lastMinute(append(m.samples, latest))

	signs := signsOf(m.samples, baselinesOf(m.before))
	if signs.Advanced.IsZero() {
		signs.Advanced = m.signs.Advanced
	}
	for _, i := range instances {
		if i.IsNew && m.progress.advances(i.Name, m.output(ctx, i.Name)) {
			signs.Advanced = latest.at
		}
	}
	m.signs = signs
	return signs
}

type reader func(ctx context.Context, instance string) (counters, []sockets.Socket, error)

// sample leaves out the instances that can't be read.
func (m *Meter) sample(ctx context.Context, instances []Instance, read reader) sample {
	ctx, stop := context.WithTimeout(ctx, sampleLimit)
	defer stop()
	s := sample{counters: map[Instance]counters{}}

	var (
		guard   sync.Mutex
		reading sync.WaitGroup
	)
	for _, i := range instances {
		reading.Go(func() {
			c, open, err := read(ctx, i.Name)
			guard.Lock()
			defer guard.Unlock()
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

func (m *Meter) readProcesses(ctx context.Context, instance string) (counters, []sockets.Socket, error) {
	processes, err := m.files.ReadInstanceProcesses(ctx, instance, "stat", "io")
	if err != nil {
		return counters{}, nil, err
	}
	c, err := parseProcesses(string(processes))
	return c, nil, err
}

func (m *Meter) read(ctx context.Context, instance string) (counters, []sockets.Socket, error) {
	c, _, err := m.readProcesses(ctx, instance)
	if err != nil {
		return counters{}, nil, err
	}
	tables, err := sockets.ReadTables(ctx, m.files, instance, "snmp")
	if err != nil {
		return counters{}, nil, err
	}

	c.refused = parseRefused(string(tables))
	return c, sockets.Parse(tables), nil
}

var (
	// statLine matches utime, stime, cutime and cstime in proc_pid_stat(5). The name of a process may have any character.
	statLine = regexp.MustCompile(`(?m)^\d+ \(.*\)(?: \S+){11} (\d+) (\d+) (\d+) (\d+) `)
	ioLine   = regexp.MustCompile(`(?m)^(read|write)_bytes: (\d+)$`)
)

// parseProcesses adds up the files stat and io. A parent's files include the children that have ended.
func parseProcesses(text string) (c counters, err error) {
	const tick = 10 * time.Millisecond
	stats := statLine.FindAllStringSubmatch(text, -1)
	ios := ioLine.FindAllStringSubmatch(text, -1)
	if len(stats) == 0 || len(ios) == 0 {
		return c, errors.New("the instance shows no counters")
	}

	for _, match := range stats {
		for _, ticks := range match[1:] {
			c.cpu += time.Duration(number(ticks)) * tick
		}
	}
	for _, match := range ios {
		if match[1] == "read" {
			c.read += number(match[2])
		} else {
			c.written += number(match[2])
		}
	}
	return c, nil
}

// parseRefused reads /proc/net/snmp, which has a line with names and one with values for each protocol.
func parseRefused(text string) int64 {
	column := -1
	for line := range strings.Lines(text) {
		switch fields := strings.Fields(line); {
		case !strings.HasPrefix(line, "Tcp: "):
		case column < 0:
			column = slices.Index(fields, "AttemptFails")
		case column < len(fields):
			return number(fields[column])
		}
	}
	return 0
}

func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64) // the kernel writes only numbers there
	return n
}
