package instance

import (
	"cmp"
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// This file reads an instance's recent output and shortens it for error messages. There are two sources: the console, which Incus empties on each
// read while the container runs, and the log volume (see package logs), which holds one file for each run of the container.

// consoleTries limits the attempts to read an instance's console log. Incus 7.0 rejects the request while the instance is stopping.
const consoleTries = 5

// runChoice selects one run of a container among its log files.
type runChoice struct {
	skip  int       // how many of the newest runs to ignore
	since time.Time // runs that began earlier are ignored too
}

var (
	latestRun   = runChoice{}
	previousRun = runChoice{skip: 1}
)

// restartMark separates the output of two runs.
const restartMark = "(restarted)"

// LastOutput returns the last lines of an instance's output, or of its cloud-init log. It returns "" if it can't read them.
func (c *Client) LastOutput(ctx context.Context, instance string, cloudInit bool) string {
	return Excerpt(ctx, instance, c.readOutput(ctx, instance, cloudInit))
}

// readOutput returns the recent output of an instance's latest run, or its cloud-init log, without masking secrets.
func (c *Client) readOutput(ctx context.Context, instance string, cloudInit bool) string {
	read := c.Incus.GetInstanceConsole
	if cloudInit {
		read = func(ctx context.Context, instance string) (string, error) {
			text, _, err := c.ReadFile(ctx, instance, "/var/log/cloud-init-output.log")
			return text, err
		}
	}
	ctx, stop := context.WithTimeout(ctx, retry.OutputTimeout)
	defer stop()
	output, err := read(ctx, instance)
	// The console may be empty only for a moment, so try again in two cases. If Incus restarts the container automatically, each restart empties the
	// console. If the container has just stopped, the console is briefly empty while an LXC hook ends its redirection into the log volume.
	mayAppearLater := func() bool {
		raw, _, err := c.Incus.GetInstance(ctx, instance)
		return err == nil && (!raw.Running() || app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]))
	}
	shouldRetry := func() bool { return err != nil || (output == "" && mayAppearLater()) }
	for try := 1; shouldRetry() && try < consoleTries && c.Clock.Sleep(ctx, retry.BusyDelay) == nil; try++ {
		output, err = read(ctx, instance)
	}

	// Prefer the log if it includes the console's text. The console only has the output since it was last read, but the log may be incomplete if its
	// disk was full. Also prefer the log if the console only announces a delay before the next restart.
	logged, logErr := c.readLog(ctx, instance, latestRun)
	if strings.Contains(logged, output) || launcher.IsOnlyPause(output) {
		output = cmp.Or(logged, output)
	}
	err = errors.Join(err, logErr)
	if output == "" && err != nil {
		c.Log(ctx, "could not read the output of an instance", map[string]any{"instance": instance, "error": err.Error()})
	}
	return output
}

// OutputAtExit is like LastOutput, for a container whose program has exited. If Incus has restarted the container, the console only shows the new
// run, so the output of the previous run is taken from the log.
func (c *Client) OutputAtExit(ctx context.Context, instance string) string {
	const cloudInit = false
	console := c.LastOutput(ctx, instance, cloudInit) // read this first, because Incus may restart the container at any moment

	ended := c.tryReadLog(ctx, instance, previousRun)
	if ended == "" {
		return console
	}
	return Excerpt(ctx, instance, ended)
}

// OutputSince is like LastOutput, for a container that may be in a crash loop. Its latest run may not have reached the error yet, so the result also
// covers the previous run, unless that began before since.
func (c *Client) OutputSince(ctx context.Context, instance string, since time.Time) string {
	const cloudInit = false
	output := c.readOutput(ctx, instance, cloudInit)

	since = since.Truncate(time.Second) // the name of a log file has only whole seconds
	if previous := c.tryReadLog(ctx, instance, runChoice{skip: 1, since: since}); previous != "" {
		output = strings.TrimSpace(previous) + "\n" + restartMark + "\n" + output
	}
	return Excerpt(ctx, instance, output)
}

// tryReadLog is readLog with a timeout. It only logs an error, because the output is an addition to the report of another failure.
func (c *Client) tryReadLog(ctx context.Context, instance string, choice runChoice) string {
	ctx, stop := context.WithTimeout(ctx, retry.OutputTimeout)
	defer stop()

	output, err := c.readLog(ctx, instance, choice)
	if err != nil {
		c.Log(ctx, "could not read the log of an instance", map[string]any{"instance": instance, "error": err.Error()})
	}
	return output
}

// LoggedOutput returns the end of a running container's log, or "" if the log cannot be read. Unlike LastOutput, it does not empty the console. It
// does not mask secrets, so the result must not be used in messages.
func (c *Client) LoggedOutput(ctx context.Context, instance string) string {
	output, _ := c.readLog(ctx, instance, latestRun)
	return output
}

// readLog returns the end of the log of a running container's chosen run, or "" if there is no such log. It passes over runs in which the launcher (the
// provider's program that starts the container's software) has only announced a restart delay.
//
// The log is more reliable than the console. In Incus 7.0.2, reading a long console output sometimes fails with "message too long", and even a failed
// read empties the console.
func (c *Client) readLog(ctx context.Context, instance string, choice runChoice) (string, error) {
	const consoleSize = 128 << 10
	raw, _, err := c.Incus.GetInstance(ctx, instance)
	if err != nil || !raw.Running() || raw.Devices[app.LogDevice] == nil {
		return "", err
	}
	tags, _, _ := app.ParseTags(raw.Config)

	files, err := c.Incus.OpenInstanceFiles(ctx, instance)
	if err != nil {
		return "", err
	}
	defer files.Close()

	names, err := files.Glob(launcher.LogFolder + "/*.log")
	names = slices.DeleteFunc(names, func(name string) bool {
		run, isRun := launcher.ParseRun(path.Base(name))
		isOwn := isRun && run.Generation == tags.Generation // the volume also has the logs of the instances that this one has replaced
		return !isOwn || run.Start.Before(choice.since)
	})
	slices.Sort(names)
	names = names[:max(0, len(names)-choice.skip)]

	for _, name := range slices.Backward(names) {
		if output, err := files.ReadEnd(name, consoleSize); err != nil || !launcher.IsOnlyPause(output) {
			return output, err
		}
	}
	return "", err
}

var (
	errorLine = regexp.MustCompile(`(?i)error|fatal|panic|exception|fail`)
	// variablePart matches the parts that differ between repetitions of a log line, such as timestamps and request IDs.
	variablePart = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)
)

// Excerpt shortens output for an error message and masks secrets in it. It keeps the last lines, preceded by the first and the last error lines from
// the earlier output. The first error is often the cause, but is followed by a long explanation or stack trace.
func Excerpt(ctx context.Context, instance, output string) string {
	const lastLines, errorLines = 25, 3
	all := strings.Split(strings.TrimSpace(mask.Plain(output)), "\n")
	all = withoutRepeatedErrors(slices.DeleteFunc(all, isPageCheckRequest))
	cut := max(0, len(all)-lastLines)

	earlier := slices.DeleteFunc(slices.Clone(all[:cut]), func(line string) bool { return !errorLine.MatchString(line) })
	if len(earlier) > 2*errorLines {
		earlier = slices.Replace(earlier, errorLines, len(earlier)-errorLines, "…")
	}
	if len(earlier) > 0 {
		earlier = append(earlier, "…")
	}
	return mask.Quote(ctx, instance, strings.Join(append(earlier, all[cut:]...), "\n"))
}

// isPageCheckRequest reports whether a line is just an access log entry for one of the provider's own HTTP checks.
func isPageCheckRequest(line string) bool {
	return strings.Contains(line, page.Agent) && !errorLine.MatchString(line)
}

// withoutRepeatedErrors removes the repetitions of each error line, because a broken page logs the same error for every request. The last line is
// always kept.
func withoutRepeatedErrors(lines []string) (kept []string) {
	isRepeatedError := map[string]bool{}
	for n, line := range lines {
		shape := variablePart.ReplaceAllString(line, "")
		if !isRepeatedError[shape] || n == len(lines)-1 {
			kept = append(kept, line)
		}
		isRepeatedError[shape] = errorLine.MatchString(line)
	}
	return kept
}
