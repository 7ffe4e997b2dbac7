package dockerapi

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/listing"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/instance"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/lease"
)

const (
	surveyLimit = 40 * time.Second
	// addressLimit is how long a started instance counts as created while it has no address. Docker's start promises one.
	addressLimit = time.Minute
	// leasePause is the time between two questions for an address from DHCP. Incus starts a process for each.
	leasePause = 5 * time.Minute
	// youth is how long after its start no file is opened in an instance, which may keep crashing.
	youth = 10 * time.Second
)

// survey is one look at the project.
type survey struct {
	*Agent
	before *picture
	locked map[string]bool // by owner
	found  map[string]leased
	seen   map[string]runs
}

// leased is the address that DHCP has given an instance.
type leased struct {
	address        netip.Addr
	started, asked time.Time
}

// Poll replaces the picture, and tells the difference to the subscribers. After an error, the picture stays.
func (a *Agent) Poll(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, surveyLimit)
	defer stop()
	all, err := a.incus.GetInstances(ctx, incus.InstancesFilter{NoState: true})
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(all, func(raw incus.Instance) bool { return raw.Name == a.settings.Instance && raw.Running() }) {
		return errors.New("Incus doesn't show the agent itself as running") //nolint:staticcheck // a name
	}

	s := survey{Agent: a, before: a.picture.Load(), locked: map[string]bool{}, found: map[string]leased{}, seen: map[string]runs{}}
	next := s.draw(ctx, all)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	a.leases = s.found
	a.runs = s.seen
	a.picture.Store(next)
	a.events.tell(s.before, next, a.clock.Now())
	return nil
}

func (s survey) draw(ctx context.Context, all []incus.Instance) *picture {
	p := &picture{entries: map[string]entry{}}
	hidden := map[string]bool{}
	for id, i := range choose(s.settings.Project, all) {
		hidden[id] = isHidden(i.Instance)
		if hidden[id] {
			continue
		}

		e := describe(s.settings.Project, i.Instance, i.tags)
		s.seen[i.Name] = s.runs[i.Name].with(e.started)
		if e.isUp() && s.seen[i.Name].isRestarting(s.clock.Now()) {
			e.state = container.StateRestarting
			p.isUnsettled = true
		}
		if e.isUp() {
			e.address = s.addressOf(ctx, i.Instance)
			e.health = s.healthOf(ctx, i.Instance, e)
		}
		lacksAddress := e.isUp() && len(e.networks) > 0 && !e.address.IsValid()
		if lacksAddress && s.clock.Now().Sub(e.started) < addressLimit {
			e.state = container.StateCreated
			e.health = ""
			p.isUnsettled = true
		}
		if l, _ := listing.Of(i.Config); l.Closed {
			e = e.closed()
		}
		p.entries[id] = e
	}

	unseen := map[string]bool{} // Incus on its node doesn't answer, but the instance may run
	for _, raw := range all {
		unseen[raw.Name] = raw.Status == incus.StatusError
	}
	before := s.before
	if before.entries == nil {
		before = p.presumed()
	}
	p.keep(before, s.clock.Now(), func(e entry) cause {
		switch {
		case hidden[e.id]: // it must go at once
		case unseen[e.instance]:
			return outOfSight
		case s.isLocked(ctx, e.owner):
			return inUpdate
		}
		return unexplained
	})
	return p
}

// isLocked reports whether an apply or a backup may be changing an owner.
func (s survey) isLocked(ctx context.Context, owner string) bool {
	if _, isKnown := s.locked[owner]; !isKnown {
		leases := lease.Leases{Profiles: lease.ProfilesOf(s.incus), Project: s.settings.LockProject, Clock: s.clock}
		s.locked[owner] = leases.MayBeHeld(ctx, s.settings.Project, owner)
	}
	return s.locked[owner]
}

// addressOf returns the IPv4 address of eth0. It asks Incus only if that is not fixed.
func (s survey) addressOf(ctx context.Context, raw incus.Instance) netip.Addr {
	if fixed := inventory.FixedAddress(raw.ExpandedDevices); fixed.IsValid() {
		return fixed
	}

	now := s.clock.Now()
	l := s.leases[raw.Name]
	if !l.started.Equal(raw.LastUsedAt) {
		l = leased{started: raw.LastUsedAt}
	}
	isAwaited := !l.address.IsValid() && now.Sub(l.started) < addressLimit
	if isAwaited || now.Sub(l.asked) > leasePause {
		if state, err := s.incus.GetInstanceState(ctx, raw.Name); err == nil {
			l.address = addressIn(state, cmp.Or(raw.ExpandedDevices["eth0"]["hwaddr"], raw.Config["volatile.eth0.hwaddr"]))
			l.asked = now
		}
	}
	s.found[raw.Name] = l
	return l.address
}

// addressIn looks for the card by its MAC address, because a virtual machine gives it another name. A tunnel has no MAC address.
func addressIn(state *incus.InstanceState, mac string) netip.Addr {
	for name, card := range state.Network {
		for _, one := range card.Addresses {
			address, _ := netip.ParseAddr(one.Address)
			isEth0 := name == "eth0" || (mac != "" && strings.EqualFold(card.Hwaddr, mac))
			if isEth0 && address.Is4() && one.Scope == "global" {
				return address
			}
		}
	}
	return netip.Addr{}
}

// healthOf returns what an instance has found out about itself. It opens no file in an instance that an apply may want to stop.
func (s survey) healthOf(ctx context.Context, raw incus.Instance, e entry) container.HealthStatus {
	isCheck := func(p launcher.Probe) bool { return p.Listens == 0 } // in Docker, a service with only a port gets its route at once
	if !instance.IsWatched(raw.Config) || !slices.ContainsFunc(launcher.ParseWatch(raw.Config[launcher.WatchKey]).Probes, isCheck) {
		return ""
	}
	if raw.Status == incus.StatusReady {
		return container.Healthy
	}

	last := container.Starting
	if before := s.before.entries[e.id]; e.isSameRun(before) && before.health != "" {
		last = before.health
	}
	if !raw.Running() || s.clock.Now().Sub(e.started) < youth || s.isLocked(ctx, e.owner) {
		return last
	}

	instances := instance.Client{Incus: s.incus, Clock: s.clock, Log: func(context.Context, string, map[string]any) {}}
	if status := instances.Health(ctx, raw).Status; status != launcher.Unknown {
		return container.HealthStatus(status) // Docker has the same words
	}
	return last
}
