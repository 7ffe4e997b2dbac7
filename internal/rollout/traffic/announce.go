package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/health"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// The titles of warnings.
const (
	// NotAnnounced is the title of warnings about dependent Apps that may have outdated addresses.
	NotAnnounced = "Upstream addresses not updated"
	// NoReplicas is the title of warnings about upstreams without replicas.
	NoReplicas = "Upstream without replicas"
)

// announceParallel is how many dependent Apps are updated at the same time. Within an App, instances are updated sequentially, so that bad
// addresses can't make all of them unhealthy at once.
const announceParallel = 4

// announcer keeps dependent Apps (those that use this App as an upstream) up to date with its addresses. Each apply has its own announcer.
type announcer struct {
	Upstreams *Upstreams
	App       string
	Warn      func(title, format string, args ...any)

	mu         sync.Mutex
	overridden []string // instances that were passed to Include or Exclude
}

// Include makes dependent Apps use a new instance before it is promoted.
func (a *announcer) Include(i *inventory.Instance) { a.override(true, i.Name) }

// Exclude makes other Apps stop using instances that are about to stop.
func (a *announcer) Exclude(instances ...*inventory.Instance) {
	for _, i := range instances {
		a.override(false, i.Name)
	}
}

func (a *announcer) override(member bool, instance string) {
	a.mu.Lock()
	a.overridden = append(a.overridden, instance)
	a.mu.Unlock()
	a.Upstreams.Process.override(member, instance)
}

// ByTags undoes Include and Exclude for the given instances. Dependent Apps then use them only if they are tagged as active.
func (a *announcer) ByTags(instances ...string) { a.Upstreams.Process.clearOverrides(instances...) }

// Close undoes all calls of Include and Exclude.
func (a *announcer) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.Upstreams.Process.clearOverrides(a.overridden...)
}

// Announce sends this App's current addresses to all dependent Apps. `in` lists the instances that enter service, and `out` those that leave
// it. Announce returns an error if a dependent App may have missed either change; the caller must then keep the old instances running. Other
// failures are only warnings.
//
// Announce can be called at any time and concurrently. It does nothing if nothing has changed.
func (a *announcer) Announce(ctx context.Context, in, out []*inventory.Instance) error {
	a.Exclude(out...)
	ctx, stop := retry.Detached(ctx, retry.FollowersTimeout) // an interruption would leave some Apps with the old replicas
	defer stop()
	d, err := a.Upstreams.dependencies(ctx)
	if err != nil {
		return err
	}
	users := d.of(a.App)
	if len(users) == 0 {
		return nil
	}
	var group errgroup.Group
	group.SetLimit(announceParallel)
	names := slices.Sorted(maps.Keys(users))
	errs := make([]error, len(names))
	for n, other := range names {
		group.Go(func() error {
			errs[n] = a.announceTo(ctx, users[other], in, out)
			return nil
		})
	}
	_ = group.Wait() // errors are in errs
	for _, other := range names {
		for _, hidden := range slices.Sorted(maps.Keys(d.hidden)) {
			if app.MayBeInstance(other, hidden, []string{d.hidden[hidden]}) {
				a.Warn(NotAnnounced, "could not send the new addresses to instance %s, because its node is offline. When the node is online again, apply App %q.", hidden, other)
			}
		}
	}
	return errors.Join(errs...)
}

// AnnounceAll is like Announce, but reports every failure as a warning.
func (a *announcer) AnnounceAll(ctx context.Context) {
	if err := a.Announce(ctx, nil, nil); err != nil {
		a.Warn(NotAnnounced, "could not check which Apps use this App as an upstream: %s. They may still have old addresses. Their next plan shows what to update.", err)
	}
}

// announceTo updates the instances of one App, one after the other.
func (a *announcer) announceTo(ctx context.Context, instances []user, in, out []*inventory.Instance) error {
	for _, u := range instances {
		now, missed, err := a.configure(ctx, u, in)
		left := slices.ContainsFunc(out, func(i *inventory.Instance) bool { return now.Contain(i.Name) || err != nil && u.uses(i.Name) })
		if errors.Is(err, incus.ErrNotFound) || err == nil && !missed && !left {
			continue
		}
		if err == nil {
			err = errors.New("a new instance has no address yet, or the upstream addresses still include an old instance")
		}
		trouble := fmt.Errorf("give instance %s of App %q the current addresses of its upstream %s: %w", u.name, u.tags.App, u.nameOf(a.App), err)
		switch {
		case u.running && u.current && (missed || left):
			return trouble
		case u.current:
			a.Warn(NotAnnounced, "could not %s. Apply App %q again to retry.", trouble, u.tags.App)
		}
		// Ignore errors from instances that aren't in service: a candidate is configured by its own apply, and an old instance gets no traffic.
	}
	return nil
}

// configure updates u, an instance of a dependent App. It retries until u has the address of every instance that enters service, because an
// instance can be healthy before it has an address. `missed` reports whether an address is still missing.
func (a *announcer) configure(ctx context.Context, u user, in []*inventory.Instance) (now inventory.Upstreams, missed bool, err error) {
	clock := a.Upstreams.Clock
	gate := health.Gate{Deadline: clock.Now().Add(retry.ReloadTimeout)}
	_ = health.Wait(ctx, clock, &gate, health.Every(retry.CheckInterval), func(ctx context.Context) error {
		now, err = a.Upstreams.Configure(ctx, u.tags.App, u.name, nil)
		missed = slices.ContainsFunc(in, func(i *inventory.Instance) bool { return !now.Contain(i.Name) })
		switch {
		case err != nil:
			return health.AsTerminal(err)
		case missed:
			return errors.New("no address yet")
		}
		return nil
	})
	return now, missed, err
}

// Withdraw removes a deleted App's replicas from the Apps that use it. A failure is only a warning.
func (a *announcer) Withdraw(ctx context.Context, project inventory.Project, all []*inventory.Instance) {
	a.Exclude(all...)
	d := a.Upstreams.dependenciesIn(project)
	users, instances := d.users(a.App), d.of(a.App)
	for _, other := range slices.Sorted(maps.Keys(users)) {
		a.Warn(NoReplicas, "App %q still uses this App as upstream %s. Remove the upstream from its configuration, or create this App again.", other, users[other])
		if err := a.announceTo(ctx, instances[other], nil, all); err != nil {
			a.Warn(NotAnnounced, "could not %s. Remove this upstream from App %q and apply that App.", err, other)
		}
	}
}

// Pause removes a stopped App's replicas from the running Apps that use it. A failure is only a warning.
func (a *announcer) Pause(ctx context.Context, project inventory.Project, all []*inventory.Instance) {
	a.Exclude(all...)
	d := a.Upstreams.dependenciesIn(project)
	users, instances := d.users(a.App), d.of(a.App)
	for _, other := range slices.Sorted(maps.Keys(users)) {
		running := slices.DeleteFunc(instances[other], func(u user) bool { return !u.running })
		if len(running) == 0 {
			continue
		}
		if !a.isProxy(running[0]) { // a proxy goes on serving its other sites
			a.Warn(NoReplicas, "App %q keeps running without its upstream %s. Set running = false there too, unless it works without it.", other, users[other])
		}
		if err := a.announceTo(ctx, running, nil, all); err != nil {
			a.Warn(NotAnnounced, "could not %s. Apply App %q again to retry.", err, other)
		}
	}
}

func (a *announcer) isProxy(u user) bool {
	kind, _ := a.Upstreams.Types.Get(u.tags.Type) // a later provider may have more types
	_, isProxy := kind.(renderer.Proxy)
	return isProxy
}
