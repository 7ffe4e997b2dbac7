package incus

import (
	"context"
	"net/http"
	"regexp"
	"strings"
)

// lxcError matches an error in lxc.log, such as "lxc web 20260102030405.678 ERROR    utils - ../src/lxc/utils.c:safe_mount:1220 - MESSAGE".
var lxcError = regexp.MustCompile(`(?m)^lxc \S+ \S+ ERROR .*?:\d+ - (.*)$`)

// GetInstanceStartErrors returns the errors that LXC has logged since the latest attempt to start a container. The error that Incus returns for a failed
// start doesn't include them.
func (c *Client) GetInstanceStartErrors(ctx context.Context, name string) ([]string, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("instances", name, "logs", "lxc.log"), stream: true, limit: maxConsole})
	if err != nil {
		return nil, err
	}
	var messages []string
	for _, match := range lxcError.FindAllStringSubmatch(strings.ToValidUTF8(string(got.raw), "�"), -1) {
		messages = append(messages, match[1])
	}
	return messages, nil
}

// GetInstanceLog returns a file from the log folder of an instance. Concurrent callers share the request, see sharedRead.
func (c *Client) GetInstanceLog(ctx context.Context, name, file string) (string, error) {
	got, err := c.do(ctx, call{method: http.MethodGet, path: apiPath("instances", name, "logs", file), stream: true, limit: maxConsole, shared: true})
	if err != nil {
		return "", err
	}
	return string(got.raw), nil
}
