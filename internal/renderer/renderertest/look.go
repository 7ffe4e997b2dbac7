package renderertest

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Prober is a fake renderer.Prober. Answers maps a health check to the error that it returns; checks without an entry succeed.
// Keys look like "GET :8080/ready", "GET 127.0.0.1:8080/ready" (loopback) or "TCP :80". For Exec, the key is the command.
type Prober struct {
	Answers map[string]error
	Ages    map[string]time.Duration // file ages by path; defaults to 0
	Looked  []string
	// Dialed handles calls to Dial. If it is nil, Dial returns an error.
	Dialed func(ctx context.Context, t renderer.Target, port int) (net.Conn, error)
}

func (l *Prober) look(what string) error {
	l.Looked = append(l.Looked, what)
	return l.Answers[what]
}

// Dial implements renderer.Dialer.
func (l *Prober) Dial(ctx context.Context, t renderer.Target, port int) (net.Conn, error) {
	if l.Dialed == nil {
		return nil, fmt.Errorf("dial %s:%d: connection refused", t.Instance, port)
	}
	return l.Dialed(ctx, t, port)
}

// HTTP implements renderer.Prober.
func (l *Prober) HTTP(_ context.Context, _ renderer.Target, p renderer.HTTPProbe) error {
	if p.Loopback {
		return l.look(fmt.Sprintf("GET 127.0.0.1:%d%s", p.Port, p.Path))
	}
	return l.look(fmt.Sprintf("GET :%d%s", p.Port, p.Path))
}

// TCP implements renderer.Prober.
func (l *Prober) TCP(_ context.Context, _ renderer.Target, p renderer.TCPProbe) error {
	return l.look(fmt.Sprintf("TCP :%d", p.Port))
}

// Exec implements renderer.Prober.
func (l *Prober) Exec(_ context.Context, _ renderer.Target, p renderer.ExecProbe) error {
	return l.look(strings.Join(p.Command, " "))
}

// FileAge implements renderer.Prober. The key in Answers is "age of" and the path.
func (l *Prober) FileAge(_ context.Context, _, path string) (time.Duration, error) {
	what := "age of " + path
	return l.Ages[path], l.look(what)
}

// ReadFiles implements renderer.Prober. It behaves as if none of the files exist.
func (l *Prober) ReadFiles(context.Context, string, ...string) ([]byte, error) { return nil, nil }
