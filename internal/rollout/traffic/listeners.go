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

// Locks locks objects that Apps share against other processes.
type Locks interface {
	WithShortLock(ctx context.Context, project, kind, id string, write func(ctx context.Context) error) error
}

// listeners changes the rules of one App in network forwards and load balancers, and keeps those of other Apps. Incus can only replace
// all rules and ignores ETags, so each write happens under the lock of the address.
type listeners struct {
	*Upstreams // nil if it only reads
	incus      Forwards
	owner      inventory.Owner
	warn       func(title, format string, args ...any)
}

// healthChecks is the configuration of a new load balancer. With Incus's defaults, a lost replica would get connections for minutes.
var healthChecks = map[string]string{
	"healthcheck": "true", "healthcheck.interval": "1", "healthcheck.timeout": "3", "healthcheck.failure_count": "2", "healthcheck.success_count": "1",
}

func (s listeners) read(ctx context.Context, at inventory.ListenerID) (inventory.Listener, error) {
	l := inventory.Listener{ListenerID: at}
	var err error
	if at.Balanced {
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

// locked reads a listener, and calls write while no other apply can change it.
func (s listeners) locked(ctx context.Context, at inventory.ListenerID, write func(context.Context, inventory.Listener) error) error {
	return s.WithShortLock(ctx, "address", at.Address, func(ctx context.Context) error {
		have, err := s.read(ctx, at)
		if err != nil {
			return err
		}
		return write(ctx, have)
	})
}

// edit replaces the App's rules with the result of change, which it may call twice. It creates a listener that is missing, and deletes one
// that has no rules left. A rule without a port gets a free one. sent reports whether it has asked Incus for a change.
func (s listeners) edit(
	ctx context.Context, at inventory.ListenerID, doing string, change func(ours []inventory.Rule) []inventory.Rule,
) (sent bool, err error) {
	next := func(have inventory.Listener) (want []inventory.Rule, differs bool) {
		want = change(have.Of(s.owner))
		if at := slices.IndexFunc(want, func(r inventory.Rule) bool { return r.Port == "" }); at >= 0 {
			want[at].Port = have.FreePort(want)
		}
		return want, !inventory.SameRules(want, have.Of(s.owner)) || (len(want) == 0 && have.Has(s.owner))
	}
	have, err := s.read(ctx, at)
	if _, differs := next(have); err != nil || !differs {
		return false, err
	}
	err = s.locked(ctx, at, func(ctx context.Context, have inventory.Listener) error {
		want, differs := next(have)
		if !differs {
			return nil
		}
		if _, err := s.conflict(have, want); err != nil {
			return err
		}
		s.Log(ctx, doing, nil)
		sent = true
		return s.write(ctx, have, have.With(s.owner, want))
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

// conflict returns an error if the App can't have rules in a listener, and the App that is in the way, if any.
func (s listeners) conflict(have inventory.Listener, want []inventory.Rule) (inventory.Owner, error) {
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
			user := "a rule that the provider has not created"
			if theirs.Owner != "" {
				user = theirs.Owner.Text()
			}
			return theirs.Owner, fmt.Errorf("%s port %s of %s is used by %s: choose another port or address, or free this port first",
				ours.Protocol, ours.Port, where, user)
		}
	}
	return "", nil
}

func (s listeners) write(ctx context.Context, have, next inventory.Listener) error {
	switch gone := len(next.Rules) == 0; {
	case gone && have.Balanced:
		return s.incus.DeleteNetworkLoadBalancer(ctx, have.Network, have.Address)
	case gone:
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

// patchBalancer leaves out the backends whose instances are gone, of any App, because Incus refuses the whole change otherwise. It gives a
// crashed instance time to restart first: only an apply of its App would add it again.
func (s listeners) patchBalancer(ctx context.Context, have, next inventory.Listener) error {
	for end := s.Clock.Now().Add(retry.RestartTimeout); ; {
		err := s.incus.PatchNetworkLoadBalancer(ctx, have.Network, next.AsLoadBalancer())
		gone := incus.MissingBackend(err)
		if gone == "" {
			return err
		}
		serves := func(r inventory.Rule) bool {
			return !draining(r) && slices.ContainsFunc(r.Targets, func(t inventory.Target) bool { return t.Address == gone })
		}
		if slices.ContainsFunc(next.Rules, serves) && s.Clock.Now().Before(end) {
			if err := s.Clock.Sleep(ctx, retry.PollInterval); err != nil {
				return err
			}
			continue
		}
		if !s.drop(have, next, gone) {
			return err
		}
	}
}

// drop removes the targets with an address from next. It keeps those that the change adds, and reports whether it has removed any.
func (s listeners) drop(have, next inventory.Listener, address string) (dropped bool) {
	for n, rule := range next.Rules {
		next.Rules[n].Targets = slices.DeleteFunc(slices.Clone(rule.Targets), func(t inventory.Target) bool {
			if t.Address != address || !slices.ContainsFunc(have.Rules, func(r inventory.Rule) bool { return slices.Contains(r.Targets, t) }) {
				return false
			}
			if dropped = true; rule.Owner != s.owner && !draining(rule) {
				s.warn("Backend removed", "the load balancer %s had the backend %s, whose instance is stopped or deleted. Incus accepts no change of "+
					"such a load balancer, so the provider has removed the backend. Apply the App of that instance to add it again.", have.Address, t.Name)
			}
			return true
		})
	}
	return dropped
}

// reapply makes Incus apply all forwards of a network again, by changing a tag of one of them.
func (s listeners) reapply(ctx context.Context, at inventory.ListenerID) error {
	return s.locked(ctx, at, func(ctx context.Context, have inventory.Listener) error {
		if !have.Has(s.owner) {
			return nil
		}
		times, _ := strconv.Atoi(have.Config[app.KeyWritten])
		again := incus.NetworkForward{Description: have.Description, Config: map[string]string{app.KeyWritten: strconv.Itoa(times + 1)}}
		return s.incus.PatchNetworkForward(ctx, at.Network, at.Address, again)
	})
}
