package probe

import (
	"context"
	"errors"
	"net"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// PageDial returns the function with which the page check (see package page) connects to an instance's HTTP ports. It uses the server's port forward, or a
// direct connection if forwarding is unsupported or forbidden. Unlike other probes, it never runs a command in the instance: the check compares an old and
// a new image, which may have different tools.
func (p *Prober) PageDial(t renderer.Target) page.Dial {
	return func(ctx context.Context, port int) (net.Conn, error) {
		if len(t.Addresses) == 0 {
			return nil, page.ErrNoRoute
		}

		conn, err := p.connect(ctx, forward, t, port)
		lacksForward := errors.Is(err, incus.ErrUnsupported) || errors.Is(err, incus.ErrForbidden)
		if lacksForward {
			conn, err = p.connect(ctx, direct, t, port)
		}

		switch {
		case errors.Is(err, errRefused):
			return nil, page.ErrClosed
		case err != nil && lacksForward:
			return nil, page.ErrNoRoute
		}
		return conn, err
	}
}
