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

// This file polls Incus and converts the project's instances into the container list that the Docker API serves. Requests to list or inspect
// containers are answered from the most recent list, so they never wait for Incus.

const (
	pollTimeout = 40 * time.Second
	// addressWaitTimeout is how long a started instance without an IP address is reported as "created". In Docker, a running container always has its
	// address, but an Incus instance may still be waiting for DHCP.
	addressWaitTimeout = time.Minute
	// addressCacheTTL is how long an address from DHCP is cached. The lookup is expensive, because Incus starts a process for each one.
	addressCacheTTL = 5 * time.Minute
	// minUptimeForHealthRead is how long an instance must have been running before its health file is read. This avoids opening files in an instance
	// that is in a crash loop.
	minUptimeForHealthRead = 10 * time.Second
)

// poll holds the state of a single call to [Agent.Poll].
type poll struct {
	*Agent
	previous  *containerList  // the list from the last successful poll
	lockCache map[string]bool // results of isLocked, keyed by owner

	// These maps replace the Agent's maps if the poll succeeds. They are built from scratch, which drops the entries of deleted instances.
	nextAddresses map[string]cachedAddress
	nextStarts    map[string]startHistory // by instance name: its recent starts, which reveal a crash loop
}

// cachedAddress is the IPv4 address that an instance received from DHCP.
type cachedAddress struct {
	address          netip.Addr
	started, fetched time.Time // when the instance started, and when the address was last read
}

// Poll reads the project's instances from Incus, replaces the container list, and publishes Docker events for the differences. If it fails, the agent
// keeps serving the previous list. Poll must not be called concurrently with itself.
func (a *Agent) Poll(ctx context.Context) error {
	ctx, stop := context.WithTimeout(ctx, pollTimeout)
	defer stop()

	instances, err := a.incus.GetInstances(ctx, incus.InstancesFilter{NoState: true})
	if err != nil {
		return err
	}

	// The agent runs in one of these instances. If Incus doesn't report that one as running, the response can't be trusted.
	if !slices.ContainsFunc(instances, func(raw incus.Instance) bool { return raw.Name == a.settings.Instance && raw.Running() }) {
		return errors.New("Incus doesn't show the agent itself as running") //nolint:staticcheck // Incus is a proper noun
	}

	p := poll{
		Agent: a, previous: a.containers.Load(), lockCache: map[string]bool{},
		nextAddresses: map[string]cachedAddress{}, nextStarts: map[string]startHistory{},
	}
	next := p.buildList(ctx, instances)
	if ctx.Err() != nil {
		return ctx.Err() // buildList ignores failed requests, so its result may be incomplete
	}

	a.addresses = p.nextAddresses
	a.starts = p.nextStarts
	a.containers.Store(next)
	a.events.publish(p.previous, next, a.clock.Now())
	return nil
}

// buildList converts Incus instances into a container list, with at most one container for each replica.
func (p poll) buildList(ctx context.Context, instances []incus.Instance) *containerList {
	list := &containerList{entries: map[string]entry{}}
	hidden := map[string]bool{}
	for id, replica := range chooseInstances(p.settings.Project, instances) {
		hidden[id] = isHidden(replica.Instance) // some of its labels may be missing, such as those that make a proxy require a login
		if hidden[id] {
			continue
		}

		e := newEntry(p.settings.Project, replica.Instance, replica.tags)
		p.nextStarts[replica.Name] = p.starts[replica.Name].withStart(e.started)
		if e.isUp() && p.nextStarts[replica.Name].isRestarting(p.clock.Now()) {
			e.state = container.StateRestarting
			list.mayChangeSoon = true
		}
		if e.isUp() {
			e.address = p.addressOf(ctx, replica.Instance)
			e.health = p.healthOf(ctx, replica.Instance, e)
		}

		// Don't report the container as running while it is waiting for its address.
		lacksAddress := e.isUp() && len(e.networks) > 0 && !e.address.IsValid()
		if lacksAddress && p.clock.Now().Sub(e.started) < addressWaitTimeout {
			e.state = container.StateCreated
			e.health = ""
			list.mayChangeSoon = true
		}
		// A listing is what the provider stores on an instance for this API. Closed means that an update wants the service to keep its routes in a
		// reverse proxy, but to get no requests.
		if l, _ := listing.Of(replica.Config); l.Closed {
			e = e.withClosedAddress() // keeps the labels, but no address at which the instance can be reached
		}
		list.entries[id] = e
	}

	// Incus reports the status Error for an instance whose node doesn't respond. The instance may well still be running.
	unreachable := map[string]bool{}
	for _, raw := range instances {
		unreachable[raw.Name] = raw.Status == incus.StatusError
	}

	// Carry over the containers that are only temporarily out of service, so that a reverse proxy doesn't delete their routes.
	previous := p.previous
	if previous.entries == nil { // this is the first poll, so assume that every container was serving
		previous = list.assumedPrevious()
	}
	list.carryOver(previous, p.clock.Now(), func(e entry) outageCause {
		switch {
		case hidden[e.id]: // never keep a hidden container, even during an update, because its labels may be incomplete
		case unreachable[e.instance]:
			return causeNodeUnreachable
		case p.isLocked(ctx, e.owner):
			return causeUpdate
		}
		return causeUnknown
	})
	return list
}

// isLocked reports whether an apply or a backup may hold the lock of the stack or App owner, and so may be stopping or replacing its instances. The
// result is cached for the rest of the poll.
func (p poll) isLocked(ctx context.Context, owner string) bool {
	if _, isKnown := p.lockCache[owner]; !isKnown {
		leases := lease.Leases{Profiles: lease.ProfilesOf(p.incus), Project: p.settings.LockProject, Clock: p.clock}
		p.lockCache[owner] = leases.MayBeHeld(ctx, p.settings.Project, owner)
	}
	return p.lockCache[owner]
}

// addressOf returns the IPv4 address of an instance's device eth0, or the zero value if it has none. A static address is taken from the
// configuration. An address from DHCP has to be requested from Incus, and is cached.
func (p poll) addressOf(ctx context.Context, raw incus.Instance) netip.Addr {
	if fixed := inventory.FixedAddress(raw.ExpandedDevices); fixed.IsValid() {
		return fixed
	}

	now := p.clock.Now()
	cached := p.addresses[raw.Name]
	if !cached.started.Equal(raw.LastUsedAt) { // the instance is new or has restarted; LastUsedAt is its last start time
		cached = cachedAddress{started: raw.LastUsedAt}
	}
	waitingForDHCP := !cached.address.IsValid() && now.Sub(cached.started) < addressWaitTimeout
	if waitingForDHCP || now.Sub(cached.fetched) > addressCacheTTL {
		if state, err := p.incus.GetInstanceState(ctx, raw.Name); err == nil {
			cached.address = findEth0Address(state, cmp.Or(raw.ExpandedDevices["eth0"]["hwaddr"], raw.Config["volatile.eth0.hwaddr"]))
			cached.fetched = now
		}
	}
	p.nextAddresses[raw.Name] = cached
	return cached.address
}

// findEth0Address returns the global IPv4 address of the Incus device eth0, or the zero value if there is none. A virtual machine chooses its own
// interface names, so the interface is also matched by its MAC address. An empty mac must not match, because a tunnel interface has no MAC address
// either.
func findEth0Address(state *incus.InstanceState, mac string) netip.Addr {
	for name, iface := range state.Network {
		for _, candidate := range iface.Addresses {
			address, _ := netip.ParseAddr(candidate.Address)
			isEth0 := name == "eth0" || (mac != "" && strings.EqualFold(iface.Hwaddr, mac))
			if isEth0 && address.Is4() && candidate.Scope == "global" {
				return address
			}
		}
	}
	return netip.Addr{}
}

// healthOf returns the Docker health status of an instance, or "" if it has no health check in Docker's sense.
//
// The launcher, the provider's init process inside the instance, runs the checks and writes the result to a file. While they pass, it usually also
// marks the instance as Ready in Incus, which saves reading that file.
func (p poll) healthOf(ctx context.Context, raw incus.Instance, e entry) container.HealthStatus {
	// A probe that only tests for an open port doesn't count. In Docker, such a service would have no health check, and get its route at once.
	isCheck := func(probe launcher.Probe) bool { return probe.TCPPort == 0 }
	runsOwnChecks := instance.IsWatched(raw.Config)
	if !runsOwnChecks || !slices.ContainsFunc(launcher.ParseWatch(raw.Config[launcher.WatchKey]).Probes, isCheck) {
		return ""
	}
	if raw.Status == incus.StatusReady {
		return container.Healthy
	}

	// If the file is not read or is invalid, repeat the previous status, unless the instance has restarted since.
	fallback := container.Starting
	if before := p.previous.entries[e.id]; e.isSameRun(before) && before.health != "" {
		fallback = before.health
	}

	// Don't open the file if the instance is paused, may be in a crash loop, or may be about to be stopped by an apply.
	if !raw.Running() || p.clock.Now().Sub(e.started) < minUptimeForHealthRead || p.isLocked(ctx, e.owner) {
		return fallback
	}

	instances := instance.Client{Incus: p.incus, Clock: p.clock, Log: func(context.Context, string, map[string]any) {}}
	if status := instances.Health(ctx, raw).Status; status != launcher.Unknown {
		return container.HealthStatus(status) // the launcher uses the same strings as Docker
	}
	return fallback
}
