package traffic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Drain makes sure that an instance gets no new connections, and waits until its open ones end.
func (r *Router) Drain(ctx context.Context, i *inventory.Instance) error {
	if err := r.eachAddress(func(a address) error { return a.release(ctx, i) }); err != nil {
		return err
	}
	clock := r.endpoint.Reader.Clock
	began := clock.Now()
	if err := r.awaitIdle(ctx, clock, i); err != nil || clock.Now().Sub(began) < retry.LateForward {
		return err
	}
	return r.endpointImpl.drained(ctx)
}

// awaitIdle waits until an instance has no open connections, or until the drain timeout has passed.
func (r *Router) awaitIdle(ctx context.Context, clock retry.Clock, i *inventory.Instance) error {
	timeout := r.route.DrainTimeout
	if !i.Running() || timeout <= 0 {
		return nil
	}
	if r.awaitRequests(ctx, i) {
		return nil
	}

	ports := r.portsOf(ctx, i)
	if len(ports) == 0 {
		return nil
	}
	// Members of a cluster keep connections to themselves until they stop. For other software, such connections may belong to clients
	// behind a proxy device.
	_, onlyRemote := r.route.Type.(renderer.Clustered)
	began := clock.Now()
	end := began.Add(timeout)
	for {
		limited, stop := context.WithTimeout(ctx, retry.ConnectionsTimeout)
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
			r.warnOfCut(i, still)
			return nil
		}
		// Checks become less frequent over time.
		pause := min(max(retry.DrainInterval, now.Sub(began)/10), retry.MaxDrainInterval)
		if err := clock.Sleep(ctx, min(pause, end.Sub(now))); err != nil {
			return err
		}
	}
}

// portsOf returns the ports on which clients may have connections. A service behind a proxy names none.
func (r *Router) portsOf(ctx context.Context, i *inventory.Instance) []int {
	ports := slices.Concat(r.route.ports(), health.ImagePorts(r.route.Type, r.route.App, i))
	if r.route.Names == nil {
		return ports
	}

	ctx, stop := context.WithTimeout(ctx, retry.ConnectionsTimeout)
	defer stop()
	open, _ := sockets.Open(ctx, r.incus, i.Name) // counting the connections fails for the same reason
	return append(ports, open.TCP...)
}

// ignoresIdle reports whether a silent connection counts as only kept alive. For an App with clients of its own, it may be a session.
func (r *Router) ignoresIdle(ctx context.Context, i *inventory.Instance) bool {
	if r.route.Names != nil {
		return true
	}

	_, hasPeers := r.route.Type.(renderer.Clustered)
	hasClients := len(r.route.Before.Forwards) > 0 || len(app.PortsOf(i.Config)) > 0
	return !hasPeers && !hasClients && r.dependents.reloadsLeaveOnlyIdleConnections(ctx)
}

// awaitRequests has the launcher drain a replica behind a proxy. It can tell an open request from a connection that is only kept alive, and it
// ends the latter. It reports false if the launcher can't do that, as one of an earlier release.
func (r *Router) awaitRequests(ctx context.Context, i *inventory.Instance) bool {
	if settings, _ := launcher.Parse(i.Config[launcher.Key]); !settings.HasWatcher || !r.ignoresIdle(ctx, i) {
		return false
	}

	timeout := r.route.DrainTimeout
	ctx, stop := context.WithTimeout(ctx, timeout+retry.ConnectionsTimeout)
	defer stop()
	command := []string{launcher.Path, launcher.Drain, strconv.Itoa(int(timeout.Seconds()))}
	result, err := r.incus.ExecInstance(ctx, i.Name, incus.ExecPost{Command: command, Cwd: "/"})
	open, unreadable := strconv.Atoi(strings.TrimSpace(string(result.Stdout)))
	if err != nil || unreadable != nil {
		return false
	}

	if open > 0 {
		r.warnOfCut(i, fmt.Sprintf("it still had open connections (%d)", open))
	}
	return true
}

func (r *Router) warnOfCut(i *inventory.Instance, still string) {
	r.warn("Connections cut off", "instance %s was stopped after its drain timeout of %s: %s.", i.Name, retry.Text(r.route.DrainTimeout), still)
}
