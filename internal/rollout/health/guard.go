package health

import (
	"context"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Guard wraps a prober so that its connections call checkLock before they are opened and before every write, and fail if checkLock does. This keeps an
// apply that has lost the App's lock from sending further commands to the App's instances.
func Guard(prober renderer.Prober, checkLock func(context.Context) error) renderer.Prober {
	return guardedProber{prober, checkLock}
}

type guardedProber struct {
	renderer.Prober
	checkLock func(context.Context) error
}

// Dial implements renderer.Dialer.
func (g guardedProber) Dial(ctx context.Context, t renderer.Target, port int) (net.Conn, error) {
	if err := g.checkLock(ctx); err != nil {
		return nil, err
	}
	conn, err := g.Prober.Dial(ctx, t, port)
	if err != nil {
		return nil, err
	}
	return guardedConn{conn, g.checkLock}, nil
}

type guardedConn struct {
	net.Conn
	checkLock func(context.Context) error
}

// Write implements net.Conn.
func (c guardedConn) Write(b []byte) (int, error) {
	ctx, stop := context.WithTimeout(context.Background(), retry.LockCheckTimeout)
	defer stop()
	if err := c.checkLock(ctx); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}
