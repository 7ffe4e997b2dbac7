package probe

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// noProxy overrides proxy settings in the image's environment.
var noProxy = map[string]string{"http_proxy": "", "HTTP_PROXY": "", "all_proxy": "", "ALL_PROXY": "", "no_proxy": "*", "NO_PROXY": "*"}

// statusLine matches the status line of an HTTP response.
var statusLine = regexp.MustCompile(`HTTP/[0-9.]+ ([1-5][0-9][0-9])\b`)

// bashRequest sends a request with bash alone (see REDIRECTION in bash(1)), because the images of Debian and Ubuntu
// have no other suitable tool.
const bashRequest = `exec 3<>"/dev/tcp/$1/$2" && cat >&3 && exec cat <&3`

// inside sends the request from inside the instance, using the first available tool: curl, wget, nc or bash.
func (q request) inside(ctx context.Context, server Server, instance string) error {
	tools := []func(context.Context, Server, string) (int, error){
		q.curl, q.wget("wget"), q.wget("busybox", "wget"), q.netcat("nc"), q.netcat("busybox", "nc"),
		q.netcat("bash", "-c", bashRequest, "bash"),
	}
	for _, tool := range tools {
		status, err := tool(ctx, server, instance)
		switch {
		case errors.Is(err, incus.ErrCommandNotFound):
			continue
		case err != nil:
			return err
		}
		return q.checkStatus(status)
	}
	return &routeError{errors.New("the image has neither curl nor wget nor nc nor bash to send the request")}
}

func (q request) curl(ctx context.Context, server Server, instance string) (int, error) {
	command := []string{"curl", "-q", "-g", "-sS", "-o", "/dev/null", "-w", "%{http_code}", "--max-time", secondsLeft(ctx)}
	if q.host != "" {
		command = append(command, "-H", "Host: "+q.host)
	}
	result, err := run(ctx, server, instance, append(command, q.url)...)
	if err != nil {
		return 0, err
	}
	const cutOff = 18 // CURLE_PARTIAL_FILE
	if status, err := strconv.Atoi(strings.TrimSpace(string(result.Stdout))); err == nil && status >= 100 && result.ExitCode != cutOff {
		return status, nil
	}
	return 0, fmt.Errorf("curl: exit code %d%s", result.ExitCode, output(result))
}

// wget uses only options that both GNU wget and busybox support. Both follow redirects, so only the first status line
// is the instance's own response.
func (q request) wget(program ...string) func(context.Context, Server, string) (int, error) {
	return func(ctx context.Context, server Server, instance string) (int, error) {
		command := append(program[:len(program):len(program)], "-S", "-O", "/dev/null", "-T", secondsLeft(ctx))
		if q.host != "" {
			command = append(command, "--header", "Host: "+q.host)
		}
		result, err := run(ctx, server, instance, append(command, q.url)...)
		if err != nil {
			return 0, err
		}
		if m := statusLine.FindSubmatch(result.Stderr); m != nil {
			return strconv.Atoi(string(m[1]))
		}
		if result.ExitCode == 0 {
			return 200, nil // wget succeeded, but minimal builds print no status line
		}
		return 0, fmt.Errorf("wget: exit code %d%s", result.ExitCode, output(result))
	}
}

// netcat sends the request as raw text through nc or bash. It is also the fallback if wget crashes. The wget of a
// statically linked busybox can crash because name resolution needs shared libraries.
func (q request) netcat(program ...string) func(context.Context, Server, string) (int, error) {
	return func(ctx context.Context, server Server, instance string) (int, error) {
		target, err := url.Parse(q.url)
		if err != nil {
			return 0, err
		}
		text := fmt.Sprintf("GET %s HTTP/1.0\r\nHost: %s\r\nConnection: close\r\n\r\n", target.RequestURI(), cmp.Or(q.host, target.Host))
		result, err := runWith(ctx, server, instance, text, append(program[:len(program):len(program)], target.Hostname(), target.Port())...)
		if err != nil {
			return 0, err
		}
		if m := statusLine.FindSubmatch(result.Stdout); m != nil && bytes.HasPrefix(result.Stdout, m[0]) {
			return strconv.Atoi(string(m[1])) // an HTTP response begins with the status line
		}
		name := "nc"
		if program[0] == "bash" {
			name = "bash"
		}
		return 0, fmt.Errorf("%s: exit code %d%s", name, result.ExitCode, output(result))
	}
}

// unusable lists the exit codes of a tool that can't start (126), is missing (127) or has crashed (128 + SIGILL, SIGABRT, SIGBUS,
// SIGFPE, SIGSEGV). The health check then tries the next tool.
var unusable = []int{126, 127, 132, 134, 135, 136, 139}

// run runs a command for a health check. It returns incus.ErrCommandNotFound if the command can't be used.
func run(ctx context.Context, server Server, instance string, command ...string) (incus.ExecResult, error) {
	return runWith(ctx, server, instance, "", command...)
}

func runWith(ctx context.Context, server Server, instance, stdin string, command ...string) (incus.ExecResult, error) {
	result, err := renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return server.ExecInstance(ctx, instance, incus.ExecPost{Command: command, Environment: noProxy, Stdin: strings.NewReader(stdin)})
	})
	switch {
	case err == nil && slices.Contains(unusable, result.ExitCode):
		return result, fmt.Errorf("%s: %w", command[0], incus.ErrCommandNotFound)
	case err == nil && command[0] == "busybox" && strings.Contains(string(result.Stderr), "applet not found"):
		return result, fmt.Errorf("busybox %s: %w", command[1], incus.ErrCommandNotFound)
	case errors.Is(err, incus.ErrCommandNotFound):
		return result, err
	case err != nil:
		return result, &routeError{err}
	}
	return result, nil
}

// secondsLeft returns the time until the deadline in whole seconds, for command lines.
func secondsLeft(ctx context.Context) string {
	left := DefaultTimeout
	if deadline, ok := ctx.Deadline(); ok {
		left = time.Until(deadline)
	}
	return strconv.Itoa(max(1, int(math.Ceil(left.Seconds()))))
}
