package redundancy

import (
	"context"
	"errors"
	"net"
	"sync/atomic"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// accessTracker records whether any request of a health check failed to reach its instance. Such a failure is a problem of Incus or of this client,
// so it must not count against the instance.
type accessTracker struct {
	failed atomic.Bool
}

// trackingProber wraps a Prober and records unreachable instances.
type trackingProber struct {
	renderer.Prober
	*accessTracker
}

// Dial implements renderer.Dialer.
func (l trackingProber) Dial(ctx context.Context, t renderer.Target, port int) (net.Conn, error) {
	conn, err := l.Prober.Dial(ctx, t, port)
	if errors.Is(err, renderer.ErrUnreachable) {
		l.failed.Store(true)
	}
	return conn, err
}

// trackingMachine wraps a Machine and records failed requests.
type trackingMachine struct {
	renderer.Machine
	*accessTracker
}

// Exec implements renderer.Machine.
func (m trackingMachine) Exec(ctx context.Context, instance string, post incus.ExecPost) (incus.ExecResult, error) {
	result, err := m.Machine.Exec(ctx, instance, post)
	if err != nil && !errors.Is(err, incus.ErrCommandNotFound) {
		m.failed.Store(true)
	}
	return result, err
}

// ReadFile implements renderer.Machine.
func (m trackingMachine) ReadFile(ctx context.Context, instance, path string) (string, []string, error) {
	content, names, err := m.Machine.ReadFile(ctx, instance, path)
	if err != nil {
		m.failed.Store(true)
	}
	return content, names, err
}
