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

// Route describes how clients reach an App. For an App that is being destroyed, only Before and Ports are set.
type Route struct {
	Before         inventory.App // the App when the apply began
	App            renderer.App
	Type           renderer.Renderer
	Endpoint       *app.Endpoint // the configured network forward or load balancer; nil for none
	Previous       *app.Endpoint // the endpoint in the previous configuration; nil for none
	Network        string
	NetworkDetails *incus.Network     // the details of Network; nil if it doesn't exist
	Ports          *publish.Publisher // manages the published ports of the host
	Names          Names              // the DNS server with the App's name; nil for none
	DrainTimeout   time.Duration
	// Outdated reports whether an instance has the previous configuration and is being replaced.
	Outdated func(*inventory.Instance) bool
}

// address is a way for clients to reach an App that stays the same when instances are replaced: an endpoint (a network forward or load balancer),
// the published ports, a VRRP address or a DNS name.
type address interface {
	// point sends new connections to the instance `to`. `from` is the instance that is being replaced, or nil. If `from` is given, point changes nothing
	// while the address routes to a third instance.
	point(ctx context.Context, from, to *inventory.Instance) error
	// release makes sure that an instance gets no more new connections, after point has sent them elsewhere.
	release(ctx context.Context, i *inventory.Instance) error
	// commit deletes the parts of the address that are no longer configured, and makes sure that the latest switch has taken effect.
	commit(ctx context.Context) error
	// delete deletes the address.
	delete(ctx context.Context) error
}

// Router decides which instances of an App get connections. Connections come from two sources: the App's addresses, and dependent Apps, which use
// this App as an upstream and are configured with the IP addresses of its instances.
//
// To "announce" is to send the current IP addresses to the dependent Apps. By default, they get those of the instances whose tags mark them as
// active (promoted). Add, Withdraw, KeepAnnounced and Hide override that for single instances. Each apply has its own Router, and must close it.
//
// The App's endpoint is its network forward or load balancer. Route.Endpoint is its configuration, and the two fields below manage it.
type Router struct {
	route        Route
	incus        Incus
	endpoint     *Endpoint // the state that both kinds of endpoint share
	endpointImpl endpoint  // the operations of the kind in use: a network forward or a load balancer
	addresses    []address
	dependents   *announcer
	warn         func(title, format string, args ...any)
}

// NewRouter returns the Router for one apply or destroy.
func NewRouter(server Incus, u *Upstreams, route Route, warn func(title, format string, args ...any)) *Router {
	endpoint := &Endpoint{
		Incus: server, Reader: u.Reader, Attached: route.NetworkDetails, listeners: listeners{u, server, u.Reader.Owner(route.Before.Name), warn},
		Want: route.Endpoint, Previous: route.Previous, Network: route.Network, Before: route.Before, Outdated: route.Outdated,
		mu: make(turn, 1), // a mutex made from a channel
	}
	r := &Router{route: route, incus: server, endpoint: endpoint, warn: warn, dependents: &announcer{Upstreams: u, App: route.Before.Name, Warn: warn}}

	if yielder, ok := route.Type.(renderer.Yielder); ok { // the App type supports a VRRP address
		r.addresses = append(r.addresses, floating{yielder, route.App, u})
	}
	r.endpointImpl = endpoint.kind() // a load balancer on an OVN network, and otherwise a network forward
	r.addresses = append(r.addresses, r.endpointImpl, published{route.Ports})
	if route.Names != nil {
		r.addresses = append(r.addresses, &dnsName{Names: route.Names, clock: u.Clock})
	}
	return r
}

// Close removes all overrides of this Router, so that dependent Apps use the active instances again.
func (r *Router) Close() { r.dependents.Close() }

// SetObservedApp updates the endpoint's view of the App after the App was read from the server again.
func (r *Router) SetObservedApp(a inventory.App) { r.endpoint.Before = a }

func (r *Router) eachAddress(do func(address) error) error {
	for _, a := range r.addresses {
		if err := do(a); err != nil {
			return err
		}
	}
	return nil
}

// Point makes all of the App's addresses send new connections to an instance. It creates the endpoint if that is missing.
func (r *Router) Point(ctx context.Context, to *inventory.Instance) error {
	return r.eachAddress(func(a address) error { return a.point(ctx, nil, to) })
}

// Redirect switches those of the App's addresses that route to one instance over to another instance. It doesn't update dependent Apps.
func (r *Router) Redirect(ctx context.Context, from, to *inventory.Instance) error {
	return r.eachAddress(func(a address) error { return a.point(ctx, from, to) })
}

// Move is like Redirect, but also updates dependent Apps, so that the successor gets all new connections of from.
func (r *Router) Move(ctx context.Context, from, to *inventory.Instance) error {
	if err := r.Redirect(ctx, from, to); err != nil {
		return err
	}
	entering, leaving := []*inventory.Instance{to}, []*inventory.Instance{from}
	return r.dependents.Announce(ctx, entering, leaving)
}

// Add makes dependent Apps use an instance in addition to the others, even if it is not promoted.
func (r *Router) Add(ctx context.Context, i *inventory.Instance) error {
	r.dependents.Include(i)
	return r.dependents.Announce(ctx, []*inventory.Instance{i}, nil)
}

// Withdraw makes a load balancer and dependent Apps stop using instances. After an error, the instances may still be in use.
func (r *Router) Withdraw(ctx context.Context, instances ...*inventory.Instance) error {
	if err := r.endpointImpl.withdraw(ctx, instances); err != nil {
		return err
	}
	return r.dependents.Announce(ctx, nil, instances)
}

// Rejoin adds a restarted instance back to the App's load balancer, if there is one.
func (r *Router) Rejoin(ctx context.Context, i *inventory.Instance) error {
	return r.endpointImpl.rejoin(ctx, i)
}

// Announce updates dependent Apps with the instances that serve now. A failure is only a warning.
func (r *Router) Announce(ctx context.Context) { r.dependents.AnnounceAll(ctx) }

// KeepAnnounced lets dependent Apps go on using an instance that is about to be demoted.
func (r *Router) KeepAnnounced(i *inventory.Instance) { r.dependents.Include(i) }

// Hide keeps dependent Apps from using an active instance that is not healthy yet.
func (r *Router) Hide(i *inventory.Instance) { r.dependents.Exclude(i) }

// ResetOverrides undoes Add, Withdraw, KeepAnnounced and Hide: from the next announcement on, dependent Apps use the instances only if they are active.
func (r *Router) ResetOverrides(instances ...string) { r.dependents.ByTags(instances...) }

// Repair points the endpoint at running instances of the App if its targets are gone or stopped. a is the App's current state.
func (r *Router) Repair(ctx context.Context, a inventory.App) error {
	return r.endpointImpl.repair(ctx, a)
}

// Confirm makes sure that the latest switch of the endpoint has taken effect.
func (r *Router) Confirm(ctx context.Context) error { return r.endpointImpl.confirmSwitch(ctx) }

// Commit deletes the addresses that are no longer configured, and makes sure that the latest switch has taken effect.
func (r *Router) Commit(ctx context.Context) error {
	return r.eachAddress(func(a address) error { return a.commit(ctx) })
}

// Delete deletes the App's addresses.
func (r *Router) Delete(ctx context.Context) error {
	return r.eachAddress(func(a address) error { return a.delete(ctx) })
}

// AnnounceDestroy tells dependent Apps that the App is being destroyed. A failure is only a warning.
func (r *Router) AnnounceDestroy(ctx context.Context) {
	r.dependents.Withdraw(ctx, r.route.Before.Project, r.route.Before.Instances())
}

// AnnounceStop tells dependent Apps that the App is being stopped. A failure is only a warning.
func (r *Router) AnnounceStop(ctx context.Context) {
	r.dependents.Pause(ctx, r.route.Before.Project, r.route.Before.Instances())
}

// HasSwitched reports whether this apply has switched an endpoint.
func (r *Router) HasSwitched() bool { return r.endpoint.wasSwitched() }

// MayHaveServed reports whether this apply may have pointed the endpoint or published ports at an instance.
func (r *Router) MayHaveServed(instance string) bool {
	return r.endpoint.hasServed(instance) || r.route.Ports.MayHaveServed(instance)
}

// RoutesTo reports whether an endpoint of the App points to an instance.
func (r *Router) RoutesTo(ctx context.Context, i *inventory.Instance) (bool, error) {
	return r.endpointImpl.leadsTo(ctx, i)
}

// RefreshUpstreams reconfigures one of the App's own instances if the replicas of its upstreams have changed. It does nothing for an instance whose files
// don't contain upstream addresses.
func (r *Router) RefreshUpstreams(ctx context.Context, i *inventory.Instance) error {
	if i == nil || i.Config[app.KeyBinding] == "" { // this tag holds the settings from which such files are generated
		return nil
	}
	var settingsFromTag *Wanted // nil makes Configure use the settings in that tag
	if _, err := r.dependents.Upstreams.Configure(ctx, r.route.Before.Name, i.Name, settingsFromTag); err != nil {
		return fmt.Errorf("update its upstream addresses: %w", err)
	}
	return nil
}

// TryRefreshUpstreams is like RefreshUpstreams, but reports a failure as a warning. Use it if the instance must return to service regardless.
func (r *Router) TryRefreshUpstreams(ctx context.Context, i *inventory.Instance) {
	if err := r.RefreshUpstreams(ctx, i); err != nil {
		r.warn(NotAnnounced, "instance %s started with its previous upstream addresses: could not %s. Apply again to retry.", i.Name, err)
	}
}
