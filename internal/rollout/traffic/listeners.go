package traffic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Forwards is the part of Incus's API for network forwards and load balancers.
type Forwards interface {
	GetNetworkForward(ctx context.Context, network, listen string) (*incus.NetworkForward, string, error)
	CreateNetworkForward(ctx context.Context, network string, forward incus.NetworkForward) error
	PatchNetworkForward(ctx context.Context, network, listen string, forward incus.NetworkForward) error
	DeleteNetworkForward(ctx context.Context, network, listen string) error

	GetNetworkLoadBalancer(ctx context.Context, network, listen string) (*incus.NetworkLoadBalancer, error)
	CreateNetworkLoadBalancer(ctx context.Context, network string, balancer incus.NetworkLoadBalancer) error
	PatchNetworkLoadBalancer(ctx context.Context, network string, balancer incus.NetworkLoadBalancer) error
	DeleteNetworkLoadBalancer(ctx context.Context, network, listen string) error
}

// Locks provides locks that work across processes, for objects that several Apps share.
type Locks interface {
	WithShortLock(ctx context.Context, project, kind, id string, write func(ctx context.Context) error) error
}

// listeners edits one App's rules in Incus network forwards and load balancers, both of which are called listeners here. Several Apps can share a
// listener, each with its own ports. Incus can only replace all rules of a listener at once and ignores ETags, so each write happens under a lock on
// the listen address and preserves the rules of other Apps.
type listeners struct {
	*Upstreams // provides the lock, the clock and the log; may be nil if only read and checkConflict are used
	incus      Forwards
	owner      inventory.Owner // the App whose rules are edited
	warn       func(title, format string, args ...any)
}

// healthChecks is the configuration of a new load balancer. With Incus's defaults, a lost replica would get connections for minutes.
var healthChecks = map[string]string{
	"healthcheck": "true", "healthcheck.interval": "1", "healthcheck.timeout": "3", "healthcheck.failure_count": "2", "healthcheck.success_count": "1",
}

// read returns a listener. If it doesn't exist, there is no error, and the result's method Exists returns false. It is an error if the listener's
// tags are in a format that this release of the provider can't read.
func (s listeners) read(ctx context.Context, at inventory.ListenerID) (inventory.Listener, error) {
	l := inventory.Listener{ListenerID: at}
	var err error
	if isLoadBalancer := at.Balanced; isLoadBalancer {
		var raw *incus.NetworkLoadBalancer
		if raw, err = s.incus.GetNetworkLoadBalancer(ctx, at.Network, at.Address); err == nil {
			l = inventory.OfLoadBalancer(at.Network, *raw)
		}
	} else {
		var raw *incus.NetworkForward
		if raw, _, err = s.incus.GetNetworkForward(ctx, at.Network, at.Address); err == nil {
			l = inventory.OfForward(at.Network, *raw)
		}
	}
	if err != nil && !errors.Is(err, incus.ErrNotFound) {
		return l, err
	}
	return l, app.CheckFormatTag("the endpoint "+at.Address, l.Config)
}

// withLock locks a listener against other applies, reads it, and calls write with the result.
func (s listeners) withLock(ctx context.Context, at inventory.ListenerID, write func(context.Context, inventory.Listener) error) error {
	return s.WithShortLock(ctx, "address", at.Address, func(ctx context.Context) error {
		have, err := s.read(ctx, at)
		if err != nil {
			return err
		}
		return write(ctx, have)
	})
}

// edit replaces the App's rules with the result of change, which it may call twice. It creates the listener if that is missing, and deletes it if no
// rules are left. A rule without a port is assigned a free port. action describes the change for the log.
//
// sent reports whether a write request was sent to Incus, even if the request failed.
func (s listeners) edit(
	ctx context.Context, at inventory.ListenerID, action string, change func(ours []inventory.Rule) []inventory.Rule,
) (sent bool, err error) {
	newRules := func(have inventory.Listener) (want []inventory.Rule, differs bool) {
		want = change(have.RulesOf(s.owner)) // RulesOf returns a copy of the App's rules
		if at := slices.IndexFunc(want, func(r inventory.Rule) bool { return r.Port == "" }); at >= 0 {
			want[at].Port = have.FreePort(want)
		}
		// An App can own a listener without having rules in it. Giving that up is a change too.
		return want, !inventory.SameRules(want, have.RulesOf(s.owner)) || (len(want) == 0 && have.Has(s.owner))
	}

	// Check without the lock first, so that no lock is taken if there is nothing to change.
	have, err := s.read(ctx, at)
	if _, differs := newRules(have); err != nil || !differs {
		return false, err
	}

	err = s.withLock(ctx, at, func(ctx context.Context, have inventory.Listener) error {
		want, differs := newRules(have)
		if !differs {
			return nil
		}
		if _, err := s.checkConflict(have, want); err != nil {
			return err
		}
		s.Log(ctx, action, nil)
		sent = true
		return s.write(ctx, have, have.PatchWithRules(s.owner, want))
	})
	return sent, err
}

// remove deletes the App's rules.
func (s listeners) remove(ctx context.Context, at inventory.ListenerID) error {
	_, err := s.edit(ctx, at, "remove endpoint "+at.Address, func([]inventory.Rule) []inventory.Rule { return nil })
	if errors.Is(err, incus.ErrNotFound) {
		return nil
	}
	return err
}

// checkConflict returns an error if the provider doesn't manage the listener, or if a port in want is already in use. If another App uses that port,
// it also returns that App.
func (s listeners) checkConflict(have inventory.Listener, want []inventory.Rule) (inventory.Owner, error) {
	where := fmt.Sprintf("the listen address %s on network %q", have.Address, have.Network)
	if have.Foreign() {
		kind := "forward"
		if have.Balanced {
			kind = "load balancer"
		}
		return "", fmt.Errorf("%s is used by another %s: choose another address, or free this one first", where, kind)
	}

	for _, ours := range want {
		for _, theirs := range have.Rules {
			if theirs.Owner == s.owner || !theirs.Covers(ours.Protocol, ours.Port) {
				continue
			}
			holder := "a rule that the provider has not created"
			if theirs.Owner != "" {
				holder = theirs.Owner.Text()
			}
			return theirs.Owner, fmt.Errorf("%s port %s of %s is used by %s: choose another port or address, or free this port first",
				ours.Protocol, ours.Port, where, holder)
		}
	}
	return "", nil
}

// write creates, updates or deletes a listener, so that it changes from have to next.
func (s listeners) write(ctx context.Context, have, next inventory.Listener) error {
	switch isEmpty := len(next.Rules) == 0; {
	case isEmpty && have.Balanced:
		return s.incus.DeleteNetworkLoadBalancer(ctx, have.Network, have.Address)
	case isEmpty:
		return s.incus.DeleteNetworkForward(ctx, have.Network, have.Address)
	case have.Balanced && have.Exists():
		return s.patchBalancer(ctx, have, next)
	case have.Balanced:
		maps.Copy(next.Config, healthChecks)
		return s.incus.CreateNetworkLoadBalancer(ctx, have.Network, next.AsLoadBalancer())
	case have.Exists():
		return s.incus.PatchNetworkForward(ctx, have.Network, have.Address, next.AsForward())
	}
	return retry.WhileBusy(ctx, s.Clock, s.Clock.Now().Add(retry.ForwardTimeout), func() error {
		return s.incus.CreateNetworkForward(ctx, have.Network, next.AsForward())
	})
}

// patchBalancer updates a load balancer. Incus rejects the whole update if the instance of any backend is stopped or deleted, even a backend of
// another App, so patchBalancer removes such backends and retries. It first gives a crashed instance time to restart, because only an apply of its
// App would add the backend again.
func (s listeners) patchBalancer(ctx context.Context, have, next inventory.Listener) error {
	for deadline := s.Clock.Now().Add(retry.RestartTimeout); ; {
		err := s.incus.PatchNetworkLoadBalancer(ctx, have.Network, next.AsLoadBalancer())
		missingAddress := incus.MissingBackend(err)
		if missingAddress == "" {
			return err
		}

		// A draining rule only keeps old connections alive, so its backends are not worth waiting for.
		servesClientsFromMissing := func(r inventory.Rule) bool {
			return !isDrainingRule(r) && slices.ContainsFunc(r.Targets, func(t inventory.Target) bool { return t.Address == missingAddress })
		}
		if slices.ContainsFunc(next.Rules, servesClientsFromMissing) && s.Clock.Now().Before(deadline) {
			if err := s.Clock.Sleep(ctx, retry.PollInterval); err != nil {
				return err
			}
			continue
		}
		if !s.dropBackend(have, next, missingAddress) {
			return err
		}
	}
}

// dropBackend removes the backends (targets) with the given address from next, and reports whether it has removed any. It keeps those that are not in
// have, so the update fails if the missing backend is one that it is meant to add. It warns if it removes a serving backend of another App.
func (s listeners) dropBackend(have, next inventory.Listener, address string) (dropped bool) {
	for n, rule := range next.Rules {
		next.Rules[n].Targets = slices.DeleteFunc(slices.Clone(rule.Targets), func(t inventory.Target) bool {
			if t.Address != address || !slices.ContainsFunc(have.Rules, func(r inventory.Rule) bool { return slices.Contains(r.Targets, t) }) {
				return false
			}
			dropped = true
			if rule.Owner != s.owner && !isDrainingRule(rule) {
				s.warn("Backend removed", "the load balancer %s had the backend %s, whose instance is stopped or deleted. Incus accepts no change of "+
					"such a load balancer, so the provider has removed the backend. Apply the App of that instance to add it again.", have.Address, t.Name)
			}
			return true
		})
	}
	return dropped
}

// reapply makes Incus apply all forwards of a network again. Any change to one of them has that effect, so it increments a counter in a tag.
func (s listeners) reapply(ctx context.Context, at inventory.ListenerID) error {
	return s.withLock(ctx, at, func(ctx context.Context, have inventory.Listener) error {
		if !have.Has(s.owner) {
			return nil
		}
		times, _ := strconv.Atoi(have.Config[app.KeyWritten]) // 0 without the tag
		again := incus.NetworkForward{Description: have.Description, Config: map[string]string{app.KeyWritten: strconv.Itoa(times + 1)}}
		return s.incus.PatchNetworkForward(ctx, at.Network, at.Address, again)
	})
}
