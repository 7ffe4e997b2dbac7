package traffic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/retry"
)

// Drain makes sure that an instance gets no new connections, and waits until its open ones end.
func (r *Router) Drain(ctx context.Context, i *inventory.Instance) error {
	if err := r.each(func(a address) error { return a.release(ctx, i) }); err != nil {
		return err
	}
	clock := r.endpoint.Reader.Clock
	began := clock.Now()
	if err := r.awaitIdle(ctx, clock, i); err != nil || clock.Now().Sub(began) < retry.LateForward {
		return err
	}
	return r.switcher.drained(ctx)
}

// awaitIdle waits until an instance has no open connections, or until the drain timeout has passed.
func (r *Router) awaitIdle(ctx context.Context, clock retry.Clock, i *inventory.Instance) error {
	ports, timeout := slices.Concat(r.route.ports(), health.ImagePorts(r.route.Type, r.route.App, i)), r.route.DrainTimeout
	if len(ports) == 0 || !i.Running() || timeout <= 0 {
		return nil
	}
	// Members of a cluster keep connections to themselves until they stop. For other software, such connections may belong to clients
	// behind a proxy device.
	_, onlyRemote := r.route.Type.(renderer.Clustered)
	began := clock.Now()
	end := began.Add(timeout)
	for {
		limited, stop := context.WithTimeout(ctx, retry.ConnectionsLimit)
		open, err := connections(limited, r.incus, i.Name, ports, onlyRemote)
		stop()
		now := clock.Now()
		switch {
		case context.Cause(ctx) != nil:
			return context.Cause(ctx)
		case err == nil && open == 0, errors.Is(err, incus.ErrNotFound):
			return nil
		case !now.Before(end):
			still := fmt.Sprintf("it still had open connections (%d)", open)
			if err != nil {
				still = fmt.Sprintf("its connections could not be counted (%s)", err)
			}
			r.warn("Connections cut off", "instance %s was stopped after its drain timeout of %s: %s.", i.Name, retry.Text(timeout), still)
			return nil
		}
		// Checks become less frequent over time.
		pause := min(max(retry.DrainPause, now.Sub(began)/10), retry.LongDrainPause)
		if err := clock.Sleep(ctx, min(pause, end.Sub(now))); err != nil {
			return err
		}
	}
}
