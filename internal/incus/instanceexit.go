package incus

import (
	"context"
	"net/http"
	"regexp"
)

// This file finds out how a container's main process ended, by searching the container's lxc.log.

var (
	// lxcEnded matches the line in which LXC 6.0 logs a failed main process: "Child <42> ended on error (3)" or "… ended on signal Killed(9)".
	lxcEnded = regexp.MustCompile(`Child <\d+> ended on (error \(\d+\)|signal .*)`)
	// lxcStopped matches the start of Incus's stop hooks. They run after the lxcEnded line, so without that line the process has not failed.
	lxcStopped = regexp.MustCompile(` INFO .*Executing script ".* stop(ns)?" for container`)
	// lxcStarted matches the line that shows that the main process has started. The stop hooks also run if LXC could not set up the container.
	lxcStarted = regexp.MustCompile(` NOTICE .*Started ".*" with pid`)
)

// GetInstanceExit describes how the main process of a stopped container failed, such as "error (3)". failure is empty if the process exited with status 0.
// known is false if the log doesn't contain the information, for example without lxc.log.level = INFO.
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
