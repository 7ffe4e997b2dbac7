package probe

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// route is a way to reach a port of an instance.
type route int

// Routes, in the order in which they are tried.
const (
	forward route = iota
	direct
	inside
)

func (v route) String() string {
	switch v {
	case forward:
		return "through the Incus server"
	case direct:
		return "directly from this machine"
	}
	return "inside the instance"
}

// checks holds two variants of a health check: one uses a connection, and the other runs commands inside the instance.
type checks struct {
	connected func(ctx context.Context, conn net.Conn) error
	inside    func(ctx context.Context) error
}

// routeError means that a route doesn't work. The instance may still be healthy.
type routeError struct{ why error }

func (b *routeError) Error() string { return b.why.Error() }
func (b *routeError) Unwrap() error { return b.why }

// errRefused means that the instance is reachable, but nothing listens on the port.
var errRefused = errors.New("connection refused")

// check runs a health check of a port over the first route that works.
func (p *Prober) check(ctx context.Context, t renderer.Target, port int, what string, l checks) error {
	return p.find(ctx, t, port, what, p.timeout(ctx), func(ctx context.Context, from route) error {
		if from == inside {
			return l.inside(ctx)
		}
		conn, err := p.connect(ctx, from, t, port)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close() }()
		return l.connected(ctx, conn)
	})
}

// find calls try with each route until one works, and remembers that route for the port. Errors name the route.
func (p *Prober) find(ctx context.Context, t renderer.Target, port int, what string, within time.Duration, try func(ctx context.Context, from route) error) error {
	if len(t.Addresses) == 0 {
		return fmt.Errorf("%s: the instance %s has no address yet", what, t.Instance)
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	here := portKey{t.Instance, port}
	order := []route{forward, direct, inside}
	if from, ok := p.kept.get(here); ok {
		order = append([]route{from}, order...)
	}
	var tried []string
	for _, from := range order {
		err := try(ctx, from)
		var unseen *routeError
		if errors.As(err, &unseen) && ctx.Err() == nil {
			p.kept.drop(here)
			tried = append(tried, fmt.Sprintf("%s: %s", from, reason(unseen.why)))
			continue
		}
		if from != inside || err == nil {
			// Cache the "inside" route only after a successful check. After a failed check, the instance may still be starting, and a
			// network route may work later.
			p.kept.keep(here, from)
		}
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil && errors.Is(err, ctx.Err()) || isTimeout(err):
			return fmt.Errorf("%s: no response within %s: %w (checked %s)", what, within, err, from)
		}
		return fmt.Errorf("%s: %w (checked %s)", what, err, from)
	}
	return fmt.Errorf("%s: %w (%s)", what, renderer.ErrUnreachable, strings.Join(tried, "; "))
}

// connect opens a connection to the first address that is reachable.
func (p *Prober) connect(ctx context.Context, from route, t renderer.Target, port int) (net.Conn, error) {
	var refused, last error
	for _, address := range t.Addresses {
		var conn net.Conn
		var err error
		switch from {
		case forward:
			conn, err = p.connectForward(ctx, t.Instance, address, port)
		case direct:
			conn, err = p.connectDirect(ctx, address, port)
		default:
			conn, err = tunnel(ctx, p.Server, t.Instance, address, port)
		}
		if err == nil {
			return conn, nil
		}
		last = err
		if errors.Is(err, errRefused) {
			refused = err
		}
	}
	if refused != nil {
		return nil, refused
	}
	return nil, last
}

func (p *Prober) connectForward(ctx context.Context, instance, address string, port int) (net.Conn, error) {
	conn, err := p.Server.PortForward(ctx, instance, address, port)
	switch {
	case errors.Is(err, incus.ErrPortClosed):
		return nil, errRefused
	case err != nil:
		return nil, &routeError{err}
	}
	return conn, nil
}

// connectDirect connects over the network instead of through the Incus server. Its short timeout leaves time for the next route.
func (p *Prober) connectDirect(ctx context.Context, address string, port int) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, min(2*time.Second, p.timeout(ctx)/3))
	defer cancel()
	dial := p.Direct
	if dial == nil {
		dial = (&net.Dialer{Control: sendAsInsider}).DialContext
	}
	conn, err := dial(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(port)))
	switch {
	case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, syscall.ECONNRESET):
		return nil, errRefused
	case err != nil:
		return nil, &routeError{err}
	}
	return conn, nil
}

func isTimeout(err error) bool {
	var timeout net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &timeout) && timeout.Timeout()
}

// hostPort returns the target's first address with the port, for messages and URLs.
func hostPort(t renderer.Target, port int) string {
	if len(t.Addresses) == 0 {
		return net.JoinHostPort(t.Instance, strconv.Itoa(port))
	}
	return net.JoinHostPort(t.Addresses[0], strconv.Itoa(port))
}

// reason returns the message of err, without the request details if it is an Incus API error.
func reason(err error) string {
	var failed *incus.Error
	if errors.As(err, &failed) && failed.Message != "" {
		return failed.Message
	}
	return err.Error()
}
