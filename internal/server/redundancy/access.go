package redundancy

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// access passes the requests of a check on, and notes if one didn't reach its instance. Such a failure is about Incus or about this client,
// so it must not count against the instance.
type access struct {
	failed atomic.Bool
}

type notingLook struct {
	renderer.Prober
	*access
}

// Dial implements renderer.Dialer.
func (l notingLook) Dial(ctx context.Context, t renderer.Target, port int) (net.Conn, error) {
	conn, err := l.Prober.Dial(ctx, t, port)
	if errors.Is(err, renderer.ErrUnreachable) {
		l.failed.Store(true)
	}
	return conn, err
}

type notingMachine struct {
	renderer.Machine
	*access
}

// Exec implements renderer.Machine.
func (m notingMachine) Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	result, err := m.Machine.Exec(ctx, instance, post)
	if err != nil && !errors.Is(err, incus.ErrCommandNotFound) {
		m.failed.Store(true)
	}
	return result, err
}

// ReadFile implements renderer.Machine.
func (m notingMachine) ReadFile(ctx context.Context, instance, path string) (string, []string, error) {
	content, names, err := m.Machine.ReadFile(ctx, instance, path)
	if err != nil {
		m.failed.Store(true)
	}
	return content, names, err
}
