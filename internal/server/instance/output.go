package instance

import (
	"cmp"
	"context"
	"errors"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// consoleTries limits the attempts to read an instance's console log. Incus 7.0 rejects the request while the instance is stopping.
const consoleTries = 5

// LastOutput returns the last lines of an instance's output, or of its cloud-init log. It returns "" if it can't read them.
func (c *Client) LastOutput(ctx context.Context, instance string, cloudInit bool) string {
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
	mayCome := func() bool { // each automatic restart empties the console, and so does the log's hook for a moment after a stop
		raw, _, err := c.Incus.GetInstance(ctx, instance)
		return err == nil && (!raw.Running() || app.IsTrue(raw.ExpandedConfig[renderer.RestartKey]))
	}
	for try := 1; (err != nil || (output == "" && mayCome())) && try < consoleTries && c.Clock.Sleep(ctx, retry.BusyDelay) == nil; try++ {
		output, err = read(ctx, instance)
	}

	// The console has only what followed its last read, and the log lacks what didn't fit on its disk.
	logged, logErr := c.loggedOutput(ctx, instance, 0)
	if strings.Contains(logged, output) || launcher.IsOnlyPause(output) {
		output = cmp.Or(logged, output)
	}
	err = errors.Join(err, logErr)
	if output == "" && err != nil {
		c.Log(ctx, "could not read the output of an instance", map[string]any{"instance": instance, "error": err.Error()})
		return ""
	}
	return Excerpt(ctx, instance, output)
}

// OutputAtExit is LastOutput for a container whose program has exited. If the container runs again, its console has only that new start.
func (c *Client) OutputAtExit(ctx context.Context, instance string) string {
	console := c.LastOutput(ctx, instance, false) // first, because Incus may restart the container meanwhile

	ctx, stop := context.WithTimeout(ctx, retry.OutputTimeout)
	defer stop()
	ended, err := c.loggedOutput(ctx, instance, 1)
	if err != nil {
		c.Log(ctx, "could not read the log of an instance", map[string]any{"instance": instance, "error": err.Error()})
	}
	if ended == "" {
		return console
	}
	return Excerpt(ctx, instance, ended)
}

// LoggedOutput returns the end of a running container's log; "" if it can't be read. Unlike LastOutput, it leaves the console as it is. It masks no
// secrets, so the result is not for messages.
func (c *Client) LoggedOutput(ctx context.Context, instance string) string {
	output, _ := c.loggedOutput(ctx, instance, 0)
	return output
}

// loggedOutput returns the end of the log of a running container's last program, after skipping some runs; "" if it has none. Each read empties
// the console of a running container, also one that fails. With a long output, some reads fail with "message too long" (Incus 7.0.2).
func (c *Client) loggedOutput(ctx context.Context, instance string, skipped int) (string, error) {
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
		return !isRun || run.Generation != tags.Generation
	})
	slices.Sort(names)
	names = names[:max(0, len(names)-skipped)]

	for _, name := range slices.Backward(names) {
		if output, err := files.ReadEnd(name, consoleSize); err != nil || !launcher.IsOnlyPause(output) {
			return output, err
		}
	}
	return "", err
}

var (
	errorLine = regexp.MustCompile(`(?i)error|fatal|panic|exception|fail`)
	// varying matches what differs between the repeats of a line in a log, such as a time or the ID of a request.
	varying = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)
)

// Excerpt quotes the last lines of an output, after the first and the last errors before them. The first error is often the cause, and an
// explanation or a stack trace follows it.
func Excerpt(ctx context.Context, instance, output string) string {
	const lastLines, errorLines = 25, 3
	all := strings.Split(strings.TrimSpace(mask.Plain(output)), "\n")
	all = withoutRepeatedErrors(slices.DeleteFunc(all, isOurRequest))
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

// isOurRequest reports whether a line is only the page check in an access log.
func isOurRequest(line string) bool {
	return strings.Contains(line, page.Agent) && !errorLine.MatchString(line)
}

// withoutRepeatedErrors keeps the first of each error, and the last line. A broken page logs the same error for each request.
func withoutRepeatedErrors(lines []string) (kept []string) {
	isKept := map[string]bool{}
	for n, line := range lines {
		shape := varying.ReplaceAllString(line, "")
		if !isKept[shape] || n == len(lines)-1 {
			kept = append(kept, line)
		}
		isKept[shape] = errorLine.MatchString(line)
	}
	return kept
}
