package launcher

import (
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// A replica's output is stored in a log volume, with one file for each run: the time from one start of an instance until it stops. This file defines
// the names of these files.

const (
	// Logs is the launcher subcommand that prints the output of a replica.
	Logs = "logs"
	// LogFolder is the path at which an instance mounts its replica's log volume.
	LogFolder = "/.launcher-logs"
	// LogKept is the minimum number of bytes that is kept of the current run's output. Older output is discarded by punching a hole in the file.
	LogKept = 4 << 20
)

// Run describes the log file of one run. The file is named "SECONDS_gGENERATION_VERSION.log", where SECONDS is the Unix time of the start, and is
// never renamed.
type Run struct {
	File       string
	Start      time.Time
	Generation int
	Version    string
}

var (
	runFileName      = regexp.MustCompile(`^(\d+)_g(\d+)_(.*)\.log$`)
	unsafeInFileName = regexp.MustCompile(`[^\w.+@-]+`)
)

// RunSuffix returns the part of a log file's name that follows the start time. The result is safe to use in a shell without quotes.
func RunSuffix(generation int, version string) string {
	return fmt.Sprintf("_g%d_%.100s.log", generation, unsafeInFileName.ReplaceAllString(version, "-"))
}

// ParseRun parses the name of a log file. It returns false if the name has a different form.
func ParseRun(file string) (Run, bool) {
	match := runFileName.FindStringSubmatch(file)
	if match == nil {
		return Run{}, false
	}
	seconds, _ := strconv.ParseInt(match[1], 10, 64)
	generation, _ := strconv.Atoi(match[2])
	return Run{File: file, Start: time.Unix(seconds, 0).UTC(), Generation: generation, Version: match[3]}, true
}

// Heading returns the heading that is printed before the output of the run.
func (r Run) Heading() string {
	return fmt.Sprintf("--- %s UTC: start of %s (generation %d)", r.Start.Format(time.DateTime), r.Version, r.Generation)
}
