package daemon

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

type response struct {
	status int
	body   string
}

// text returns the body for an error message.
func (r response) text() string { return output(incus.ExecResult{Stdout: []byte(r.body)}) }

var errNoResponse = errors.New("no response")

var errNoTool = errors.New("the image has neither curl nor nc nor bash to send the reload request: add one of them")

// postTimeout is curl's timeout in seconds. It must allow time for the program to load its configuration.
const postTimeout = "30"

// bashRequest sends a request with bash alone (see REDIRECTION in bash(1)), because the images of Debian and Ubuntu
// have neither curl nor nc.
const bashRequest = `exec 3<>"/dev/tcp/$1/$2" && cat >&3 && exec cat <&3`

// request sends a request to 127.0.0.1 inside the instance, trying curl, nc and bash in that order. It repeats the
// request if the outcome is unknown, since a second reload is harmless.
func (s swap) request(ctx context.Context, method string, port int, path string) (response, error) {
	raw := fmt.Sprintf("%s %s HTTP/1.0\r\nHost: 127.0.0.1:%d\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", method, path, port)
	curl := []string{
		"curl", "-q", "-g", "-sS", "-i", "--http1.0", "-X", method, "--noproxy", "*", "--max-time", postTimeout,
		fmt.Sprintf("http://127.0.0.1:%d%s", port, path),
	}
	address := []string{"127.0.0.1", strconv.Itoa(port)}
	for _, tool := range []struct {
		command []string
		stdin   string
	}{
		{curl, ""},
		{append([]string{"nc"}, address...), raw},
		{append([]string{"busybox", "nc"}, address...), raw},
		{append([]string{"bash", "-c", bashRequest, "bash"}, address...), raw},
	} {
		result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
			return s.machine.Exec(ctx, s.instance, incus.ExecPost{Command: tool.command, Stdin: strings.NewReader(tool.stdin)})
		})
		switch {
		case errors.Is(err, incus.ErrCommandNotFound) || err == nil && unusable(result):
			continue
		case err != nil:
			return response{}, fmt.Errorf("could not ask %s to reload: %w", s.program, err)
		}
		if got, ok := parseResponse(result.Stdout); ok {
			return got, nil
		}
		return response{}, fmt.Errorf("%w from port %d: %s: exit code %d: %s", errNoResponse, port, tool.command[0], result.ExitCode, output(result))
	}
	return response{}, fmt.Errorf("%w: %w", ErrNotTaken, errNoTool)
}

// unusable reports whether a command is missing or has crashed (128 + SIGILL, SIGABRT, SIGBUS, SIGFPE or SIGSEGV).
func unusable(result incus.ExecResult) bool {
	return slices.Contains([]int{126, 127, 132, 134, 135, 136, 139}, result.ExitCode) || strings.Contains(string(result.Stderr), "applet not found")
}

var statusLine = regexp.MustCompile(`^HTTP/[0-9.]+ ([1-5][0-9][0-9])\b`)

// parseResponse parses an HTTP/1.0 response. Everything after the headers is the body.
func parseResponse(raw []byte) (response, bool) {
	m := statusLine.FindSubmatch(raw)
	if m == nil {
		return response{}, false
	}
	status, err := strconv.Atoi(string(m[1]))
	if err != nil {
		return response{}, false
	}
	_, body, _ := strings.Cut(string(raw), "\r\n\r\n")
	return response{status, body}, true
}
