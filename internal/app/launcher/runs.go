package launcher

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

const (
	// Logs is the command that prints the output of a replica.
	Logs = "logs"
	// LogFolder is where an instance sees the log of its replica. It has one file for each Run.
	LogFolder = "/.launcher-logs"
	// LogKept is how many bytes a run that goes on keeps at least. What comes before them becomes a hole in its file.
	LogKept = 4 << 20
)

// Run is the time from one start of an instance to its end. The name of its file is "SECONDS_gGENERATION_VERSION.log", and never changes.
type Run struct {
	File       string
	Start      time.Time
	Generation int
	Version    string
}

var (
	runFile   = regexp.MustCompile(`^(\d+)_g(\d+)_(.*)\.log$`)
	notInName = regexp.MustCompile(`[^\w.+@-]+`)
)

// RunSuffix returns what follows the seconds in the name of a Run's file. It needs no quotes in a shell.
func RunSuffix(generation int, version string) string {
	return fmt.Sprintf("_g%d_%.100s.log", generation, notInName.ReplaceAllString(version, "-"))
}

// ParseRun reads the name of a file. It reports false if the file is no Run.
func ParseRun(file string) (Run, bool) {
	match := runFile.FindStringSubmatch(file)
	if match == nil {
		return Run{}, false
	}
	seconds, _ := strconv.ParseInt(match[1], 10, 64)
	generation, _ := strconv.Atoi(match[2])
	return Run{File: file, Start: time.Unix(seconds, 0).UTC(), Generation: generation, Version: match[3]}, true
}

// Mark returns the line that precedes the output of the run.
func (r Run) Mark() string {
	return fmt.Sprintf("--- %s UTC: start of %s (generation %d)", r.Start.Format(time.DateTime), r.Version, r.Generation)
}
