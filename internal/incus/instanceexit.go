package incus

import (
	"context"
	"net/http"
	"regexp"
)

var (
	// lxcEnded matches how LXC 6.0 logs a main process that has failed: "Child <42> ended on error (3)" or "… ended on signal Killed(9)".
	lxcEnded = regexp.MustCompile(`Child <\d+> ended on (error \(\d+\)|signal .*)`)
	// lxcStopped matches the start of Incus's hooks, which run after that line would have been logged.
	lxcStopped = regexp.MustCompile(` INFO .*Executing script ".* stop(ns)?" for container`)
	// lxcStarted matches the line after the main process has begun to run. The hooks also run if LXC could not set up the container.
	lxcStarted = regexp.MustCompile(` NOTICE .*Started ".*" with pid`)
)

// GetInstanceExit returns how the main process of a stopped container has failed, such as "error (3)"; empty if it has ended with status 0.
// known is false if LXC's log doesn't tell, as without lxc.log.level = INFO.
func (c *Client) GetInstanceExit(ctx context.Context, name string) (failure string, known bool, err error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("instances", name, "logs", "lxc.log"), stream: true, limit: maxConsole})
	if err != nil {
		return "", false, err
	}
	if match := lxcEnded.FindSubmatch(got.raw); match != nil {
		return string(match[1]), true, nil
	}
	known = lxcStopped.Match(got.raw)
	if known && !lxcStarted.Match(got.raw) {
		return "a failed start", true, nil
	}
	return "", known, nil
}
