package probe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Server is the part of the Incus API that a Prober needs.
type Server interface {
	// ExecInstance runs a command inside an instance. It returns incus.ErrCommandNotFound if the command is missing.
	ExecInstance(ctx context.Context, name string, post incus.ExecPost) (incus.ExecResult, error)
	// DialExec runs a command inside an instance and returns a connection to its stdin and stdout. It passes the command's
	// stderr to the ready callback, and blocks until the callback returns true.
	DialExec(ctx context.Context, name string, post incus.ExecPost, ready func(said string) bool) (net.Conn, error)
	// ReadInstanceFiles returns the concatenated content of files in an instance.
	ReadInstanceFiles(ctx context.Context, instance string, paths ...string) ([]byte, error)
	// PortForward connects to a port of an instance through the server. It returns incus.ErrUnsupported if the server
	// is too old for this, and incus.ErrPortClosed if nothing listens on the port.
	PortForward(ctx context.Context, instance, address string, port int) (net.Conn, error)
}

// DefaultTimeout limits a health check if Prober.Timeout is 0, and the context has no renderer.CheckTimeout.
const DefaultTimeout = 5 * time.Second

// Prober implements renderer.Prober and is safe for concurrent use. Only the field Server is required.
type Prober struct {
	Server  Server
	Timeout time.Duration // total time for one health check, across all routes; 0 means DefaultTimeout
	// Direct dials from the machine that runs Terraform. The default is a net.Dialer.
	Direct func(ctx context.Context, network, address string) (net.Conn, error)

	kept routes
}

var _ renderer.Prober = (*Prober)(nil)

// HTTP implements renderer.Prober. It doesn't follow redirects.
func (p *Prober) HTTP(ctx context.Context, t renderer.Target, probe renderer.HTTPProbe) error {
	q := newRequest(t, probe)
	if probe.Loopback {
		return p.checkLoopback(ctx, t, q)
	}
	return p.check(ctx, t, probe.Port, "GET "+q.url, checks{
		connected: func(ctx context.Context, conn net.Conn) error { return q.send(ctx, conn) },
		inside:    func(ctx context.Context) error { return q.inside(ctx, p.Server, t.Instance) },
	})
}

// checkLoopback sends the request from inside the instance, since no other route reaches its loopback address.
func (p *Prober) checkLoopback(ctx context.Context, t renderer.Target, q request) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout(ctx))
	defer cancel()
	if err := q.inside(ctx, p.Server, t.Instance); err != nil {
		return fmt.Errorf("GET %s: %w (checked %s)", q.url, err, inside)
	}
	return nil
}

// TCP implements renderer.Prober.
func (p *Prober) TCP(ctx context.Context, t renderer.Target, probe renderer.TCPProbe) error {
	return p.check(ctx, t, probe.Port, "TCP "+hostPort(t, probe.Port), checks{
		connected: func(context.Context, net.Conn) error { return nil },
		inside:    func(ctx context.Context) error { return checkPortOpen(ctx, p.Server, t, probe.Port) },
	})
}

// Exec implements renderer.Prober.
func (p *Prober) Exec(ctx context.Context, t renderer.Target, probe renderer.ExecProbe) error {
	ctx, cancel := context.WithTimeout(ctx, p.timeout(ctx))
	defer cancel()
	fail := func(format string, args ...any) error {
		command := cmp.Or(probe.Shown, strings.Join(probe.Command, " "))
		return fmt.Errorf("command %q in %s: %w (checked inside the instance)", command, t.Instance, fmt.Errorf(format, args...))
	}
	as := probe.As
	post := incus.ExecPost{Command: slices.Concat(as.Prefix, probe.Command), User: as.UID, Group: as.GID, Cwd: as.Dir}
	result, err := exec(ctx, p.Server, t.Instance, post)
	switch {
	case err != nil && ctx.Err() != nil:
		return fail("did not finish within %s", p.timeout(ctx))
	case errors.Is(err, incus.ErrCommandNotFound):
		return fail("the image has no such command: %w", err)
	case err != nil:
		return fail("%w", err)
	case result.ExitCode != 0:
		return fail("exit code %d%s", result.ExitCode, afterColon(mask.Quote(ctx, t.Instance, endOfOutput(result))))
	}
	return nil
}

// ageScript prints a file's modification time, then the current time. In the opposite order, a concurrent write could make
// the file's age negative.
const ageScript = `stat -L -c %Y -- "$1" && date +%s`

// FileAge implements renderer.Prober. It runs a command in the instance, because the Incus file API doesn't report the instance's
// current time.
func (p *Prober) FileAge(ctx context.Context, instance, path string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timeout(ctx))
	defer cancel()
	fail := func(err error) (time.Duration, error) {
		return 0, fmt.Errorf("could not read the age of %s in %s: %w (checked inside the instance)", path, instance, err)
	}
	result, err := exec(ctx, p.Server, instance, incus.ExecPost{Command: []string{"sh", "-c", ageScript, "sh", path}})
	switch {
	case err != nil && ctx.Err() != nil:
		return fail(fmt.Errorf("no response within %s", p.timeout(ctx)))
	case errors.Is(err, incus.ErrCommandNotFound):
		return fail(fmt.Errorf("the image has no shell: %w", err))
	case err != nil:
		return fail(err)
	case result.ExitCode != 0:
		return fail(fmt.Errorf("exit code %d%s", result.ExitCode, output(result)))
	}
	var modified, now int64
	if _, err := fmt.Sscanf(string(result.Stdout), "%d\n%d\n", &modified, &now); err != nil {
		return fail(fmt.Errorf("stat and date returned %q, not two timestamps", result.Stdout))
	}
	// Limit the age: an overflow would make an old file look fresh.
	const most = float64(math.MaxInt64 / int64(time.Second))
	return time.Duration(min(max(float64(now)-float64(modified), -most), most)) * time.Second, nil
}

// ReadFiles implements renderer.Prober.
func (p *Prober) ReadFiles(ctx context.Context, instance string, paths ...string) ([]byte, error) {
	return p.Server.ReadInstanceFiles(ctx, instance, paths...)
}

// exec runs a command, and runs it again if the connection breaks: that must not count as a failed health check.
func exec(ctx context.Context, server Server, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	return renderer.ExecRepeatable(ctx, func(ctx context.Context) (incus.ExecResult, error) {
		return server.ExecInstance(ctx, instance, post)
	})
}

func (p *Prober) timeout(ctx context.Context) time.Duration {
	return cmp.Or(renderer.CheckTimeout(ctx), p.Timeout, DefaultTimeout)
}

// outputLimit limits the output of a command in an error message.
const outputLimit = 300

// output returns the end of a command's output for an error message.
func output(r incus.ExecResult) string { return afterColon(endOfOutput(r)) }

func afterColon(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}

func endOfOutput(r incus.ExecResult) string {
	text := strings.TrimSpace(string(r.Stderr))
	if text == "" {
		text = strings.TrimSpace(string(r.Stdout))
	}
	text = mask.Plain(text)
	if runes := []rune(text); len(runes) > outputLimit {
		text = "…" + string(runes[len(runes)-outputLimit:])
	}
	return text
}

// routes remembers the route that works for each port.
type routes struct {
	mu sync.Mutex
	of map[portKey]route
}

type portKey struct {
	instance string
	port     int
}

// maxKept limits the size of the route cache, which would otherwise grow with every new instance. A full cache is cleared.
const maxKept = 1024

func (v *routes) get(s portKey) (route, bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	found, ok := v.of[s]
	return found, ok
}

func (v *routes) keep(s portKey, from route) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.of == nil || len(v.of) >= maxKept {
		v.of = map[portKey]route{}
	}
	v.of[s] = from
}

func (v *routes) drop(s portKey) {
	v.mu.Lock()
	defer v.mu.Unlock()
	delete(v.of, s)
}
