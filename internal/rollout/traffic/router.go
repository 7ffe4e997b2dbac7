package traffic

import (
	"context"
	"fmt"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/publish"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Incus is the part of Incus's API that a Router uses.
type Incus interface {
	Forwards
	sockets.Files
	ExecInstance(ctx context.Context, name string, post incus.ExecPost) (incus.ExecResult, error)
}

// Route says how clients reach an App. For an App that is being destroyed, only Before and Ports are set.
type Route struct {
	Before       inventory.App // the App when the apply began
	App          renderer.App
	Type         renderer.Renderer
	Endpoint     *app.Endpoint // nil for none
	Previous     *app.Endpoint // the endpoint in the previous configuration; nil for none
	Network      string
	Attached     *incus.Network // see Endpoint.Attached
	Ports        *publish.Publisher
	Names        Names // nil for none
	DrainTimeout time.Duration
	// Outdated reports whether an instance has the previous configuration and is being replaced.
	Outdated func(*inventory.Instance) bool
}

// address is an address of an App that outlives its instances.
type address interface {
	// point sends new connections to an instance. If from is not nil, it moves only the connections that no third instance gets.
	point(ctx context.Context, from, to *inventory.Instance) error
	// release makes sure that an instance gets no new connections after they were moved.
	release(ctx context.Context, i *inventory.Instance) error
	// commit deletes what the configuration no longer has, and makes sure that the latest switch is in force.
	commit(ctx context.Context) error
	delete(ctx context.Context) error
}

// Router decides which instances of an App get connections, from its addresses and from the Apps that use it as an upstream. Each apply has
// its own Router, and must close it.
type Router struct {
	route      Route
	incus      Incus
	endpoint   *Endpoint
	switcher   endpoint // the forward or the load balancer of endpoint
	addresses  []address
	dependents *announcer
	warn       func(title, format string, args ...any)
}

// NewRouter returns the Router for one apply or destroy.
func NewRouter(server Incus, u *Upstreams, route Route, warn func(title, format string, args ...any)) *Router {
	endpoint := &Endpoint{
		Incus: server, Reader: u.Reader, Attached: route.Attached, listeners: listeners{u, server, u.Reader.Owner(route.Before.Name), warn},
		Want: route.Endpoint, Previous: route.Previous, Network: route.Network, Before: route.Before, Outdated: route.Outdated, mu: make(turn, 1),
	}
	r := &Router{route: route, incus: server, endpoint: endpoint, warn: warn, dependents: &announcer{Upstreams: u, App: route.Before.Name, Warn: warn}}
	if yielder, ok := route.Type.(renderer.Yielder); ok {
		r.addresses = append(r.addresses, floating{yielder, route.App, u})
	}
	r.switcher = endpoint.kind()
	r.addresses = append(r.addresses, r.switcher, published{route.Ports})
	if route.Names != nil {
		r.addresses = append(r.addresses, &named{Names: route.Names, clock: u.Clock})
	}
	return r
}

// Close makes dependent Apps follow the tags of all instances again.
func (r *Router) Close() { r.dependents.Close() }

// Observed replaces Route.Before after the App was read again.
func (r *Router) Observed(a inventory.App) { r.endpoint.Before = a }

func (r *Router) each(do func(address) error) error {
	for _, a := range r.addresses {
		if err := do(a); err != nil {
			return err
		}
	}
	return nil
}

// Point sends the connections to the App's addresses to an instance. It creates an endpoint that is missing.
func (r *Router) Point(ctx context.Context, to *inventory.Instance) error {
	return r.each(func(a address) error { return a.point(ctx, nil, to) })
}

// Redirect sends the connections that an instance gets from the App's addresses to another instance.
func (r *Router) Redirect(ctx context.Context, from, to *inventory.Instance) error {
	return r.each(func(a address) error { return a.point(ctx, from, to) })
}

// Move sends all new connections of an instance to its successor.
func (r *Router) Move(ctx context.Context, from, to *inventory.Instance) error {
	if err := r.Redirect(ctx, from, to); err != nil {
		return err
	}
	return r.dependents.Announce(ctx, []*inventory.Instance{to}, []*inventory.Instance{from})
}

// Add makes dependent Apps use an instance beside the others, even if it is not promoted.
func (r *Router) Add(ctx context.Context, i *inventory.Instance) error {
	r.dependents.Include(i)
	return r.dependents.Announce(ctx, []*inventory.Instance{i}, nil)
}

// Withdraw makes a load balancer and dependent Apps stop using instances. After an error, the instances may still be in use.
func (r *Router) Withdraw(ctx context.Context, instances ...*inventory.Instance) error {
	if err := r.switcher.withdraw(ctx, instances); err != nil {
		return err
	}
	return r.dependents.Announce(ctx, nil, instances)
}

// Rejoin adds an instance that was started again to a load balancer.
func (r *Router) Rejoin(ctx context.Context, i *inventory.Instance) error {
	return r.switcher.rejoin(ctx, i)
}

// Announce tells dependent Apps which instances serve now. A failure is only a warning.
func (r *Router) Announce(ctx context.Context) { r.dependents.AnnounceAll(ctx) }

// Keep lets dependent Apps go on using an instance that is about to be demoted.
func (r *Router) Keep(i *inventory.Instance) { r.dependents.Include(i) }

// Hide keeps dependent Apps from using an active instance that is not healthy yet.
func (r *Router) Hide(i *inventory.Instance) { r.dependents.Exclude(i) }

// Reset undoes Add, Withdraw, Keep and Hide: from the next announcement on, dependent Apps use the instances only if they are active.
func (r *Router) Reset(instances ...string) { r.dependents.ByTags(instances...) }

// Repair makes the endpoint use running instances of a if its targets are gone or stopped.
func (r *Router) Repair(ctx context.Context, a inventory.App) error { return r.switcher.repair(ctx, a) }

// Confirm makes sure that the latest switch is in force.
func (r *Router) Confirm(ctx context.Context) error { return r.switcher.confirmSwitch(ctx) }

// Commit deletes the addresses that are no longer configured, and makes sure that the latest switch is in force.
func (r *Router) Commit(ctx context.Context) error {
	return r.each(func(a address) error { return a.commit(ctx) })
}

// Delete deletes the App's addresses.
func (r *Router) Delete(ctx context.Context) error {
	return r.each(func(a address) error { return a.delete(ctx) })
}

// Abandon tells dependent Apps that the App is being destroyed. A failure is only a warning.
func (r *Router) Abandon(ctx context.Context) {
	r.dependents.Withdraw(ctx, r.route.Before.Project, r.route.Before.Instances())
}

// Pause tells dependent Apps that the App is being stopped. A failure is only a warning.
func (r *Router) Pause(ctx context.Context) {
	r.dependents.Pause(ctx, r.route.Before.Project, r.route.Before.Instances())
}

// Switched reports whether this apply has switched an endpoint.
func (r *Router) Switched() bool { return r.endpoint.wasSwitched() }

// Served reports whether this apply may have pointed the endpoint or published ports at an instance.
func (r *Router) Served(instance string) bool {
	return r.endpoint.hasServed(instance) || r.route.Ports.Served(instance)
}

// RoutesTo reports whether an endpoint of the App points to an instance.
func (r *Router) RoutesTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	return r.switcher.leadsTo(ctx, i)
}

// Refresh updates one of the App's own instances if the replicas of its upstreams have changed.
func (r *Router) Refresh(ctx context.Context, i *inventory.Instance) error {
	if i == nil || i.Config[app.KeyBinding] == "" {
		return nil
	}
	if _, err := r.dependents.Upstreams.Configure(ctx, r.route.Before.Name, i.Name, nil); err != nil {
		return fmt.Errorf("update its upstream addresses: %w", err)
	}
	return nil
}

// TryRefresh is like Refresh, but reports a failure as a warning. Use it if the instance must return to service regardless.
func (r *Router) TryRefresh(ctx context.Context, i *inventory.Instance) {
	if err := r.Refresh(ctx, i); err != nil {
		r.warn(NotAnnounced, "instance %s started with its previous upstream addresses: could not %s. Apply again to retry.", i.Name, err)
	}
}
