package monitor

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file probes web pages. An apply records how each HTTP port of an instance responds (see package page), and the monitor repeats those requests
// to detect a page that has broken since. Unlike a health check, the result is not passed to the instance, so a broken page restarts nothing.

const (
	// pageInterval is the time between two probes of a working page. It is long because each request may wake a service, and adds a line to its log.
	pageInterval = 15 * time.Minute
	// brokenPageInterval is used instead once a broken page has been reported.
	brokenPageInterval = 30 * time.Second
	// pageGrace is how long a page must be broken before it is reported. Until then, it is probed in every poll.
	pageGrace = 25 * time.Second
	// pageWait is how long a poll waits for one instance's probe, and allPagesWait how long for all probes together. A slower probe continues in the
	// background for up to pageProbeTimeout.
	pageWait, allPagesWait, pageProbeTimeout = 10 * time.Second, 15 * time.Second, 10 * time.Minute
	// warmUpTime is how long an instance may take after its start to serve its page.
	warmUpTime = time.Minute
	// maxParallelProbes is how many stacks and Apps are probed at the same time.
	maxParallelProbes = 4
)

// probePages probes the pages that are due, and stores the results in m.pages.
func (m *Monitor) probePages(ctx context.Context, p project) {
	ctx, stop := context.WithTimeout(ctx, allPagesWait)
	defer stop()

	// Rebuild the map, to drop deleted instances and to reset those whose pages an apply has recorded again.
	previous := m.pages
	m.pages = map[string]*pageState{}
	for _, apps := range p.apps {
		for _, i := range instancesWithPages(apps) {
			state := previous[i.Name]
			if record := i.Config[app.KeyPages]; state == nil || state.recordedTag != record {
				reportedPort := m.state.Open[subjectOf(i)].Port // the port in the instance's open alert, or 0
				state = newPageState(i, reportedPort)
			}
			m.pages[i.Name] = state
		}
	}

	slots := make(chan struct{}, maxParallelProbes)
	var wg sync.WaitGroup
	for owner := range p.apps {
		wg.Go(func() {
			slots <- struct{}{}
			m.probeOwner(ctx, p, owner)
			<-slots
		})
	}
	wg.Wait()
}

// probeOwner probes the instances of an owner one at a time. An instance is due when its interval has passed, or when any instance of the owner has
// restarted. No probe starts during an apply, which probes the pages itself.
func (m *Monitor) probeOwner(ctx context.Context, p project, owner string) {
	apps := p.apps[owner]
	ownerStart := latestStart(apps)
	var due []*inventory.Instance
	for _, i := range instancesWithPages(apps) {
		state := m.pages[i.Name]
		const noWait = 0
		if state.probe != nil && !m.collectProbe(ctx, p, i, state, noWait) { // the probe from an earlier poll is still running
			return
		}
		hasOwnerRestarted := !state.ownerStart.Equal(ownerStart)
		if i.Running() && (!m.Clock.Now().Before(state.nextProbe) || hasOwnerRestarted) {
			due = append(due, i)
		}
	}
	if len(due) == 0 || m.isLocked(ctx, owner) {
		return
	}

	for _, i := range due {
		state := m.pages[i.Name]
		if !m.startProbe(ctx, i, state) {
			continue
		}
		state.ownerStart = ownerStart
		if !m.collectProbe(ctx, p, i, state, pageWait) {
			return
		}
	}
}

func latestStart(apps []inventory.App) (start time.Time) {
	for _, a := range apps {
		for _, i := range a.Instances() {
			if i.LastStart.After(start) {
				start = i.LastStart
			}
		}
	}
	return start
}

// instancesWithPages returns the active instances of an owner's Apps that have recorded pages. It returns none if the user has stopped one of the Apps,
// because any page of a stack may depend on that service.
func instancesWithPages(apps []inventory.App) (all []*inventory.Instance) {
	if slices.ContainsFunc(apps, inventory.App.Halted) {
		return nil
	}

	for _, a := range apps {
		for _, replica := range a.Replicas {
			if i := replica.Active; i != nil && i.Config[app.KeyPages] != "" {
				all = append(all, i)
			}
		}
	}
	return all
}

// startProbe starts to probe the pages of an instance in the background. It returns false if the instance can't be read or has no address.
func (m *Monitor) startProbe(ctx context.Context, i *inventory.Instance, state *pageState) bool {
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock}
	withAddresses, err := reader.Instance(ctx, i.Tags.App, i.Name)
	if err != nil || withAddresses == nil || len(withAddresses.Addresses()) == 0 {
		return false
	}

	// The baseline holds the responses with which the new ones are compared. On a new instance, skip the pages that don't work in the baseline, because
	// the instance may still be processing the request that the apply has sent for them.
	var toProbe page.Pages
	isNew := m.Clock.Now().Sub(i.Created) < pageInterval
	for _, p := range state.baseline {
		if p.Works() || !isNew {
			toProbe = append(toProbe, p)
		}
	}
	state.probe = page.StartProbe(context.WithoutCancel(ctx), m.dial(withAddresses), toProbe, pageProbeTimeout)
	return true
}

// collectProbe waits up to timeout for the probe in progress, evaluates the responses so far, and reports whether the probe has finished. If so, it
// schedules the next probe.
func (m *Monitor) collectProbe(ctx context.Context, p project, i *inventory.Instance, state *pageState, timeout time.Duration) (isOver bool) {
	responses, isOver := state.probe.Wait(ctx, timeout)
	// A working page proves that its port is open. If a required port has no such proof, read the instance's open ports.
	if !responses.Cover(state.baseline.Required()) {
		if open, err := sockets.Open(ctx, m.Incus, i.Name); err == nil {
			state.ports = &open
		}
	}

	// Package verdict compares the responses with the baseline. A backend is another stack or App to which this instance forwards requests.
	evidence := state.evidence(responses)
	evidence.DownBackends = state.downBackends(p, i, evidence, m.Clock.Now())
	found := verdict.Of(evidence)
	state.faults = found.Faults
	if !isOver {
		return false
	}

	state.probe = nil
	excused := found.Unjudged // failures that raise no alert, because a backend that is down may have caused them
	state.updateBaseline(responses, append(excused, found.Faults...))
	switch isReported := m.state.Open[subjectOf(i)].Kind == kindBrokenPage; {
	case len(state.faults) == 0:
		state.nextProbe = m.Clock.Now().Add(pageInterval)
	case isReported:
		state.nextProbe = m.Clock.Now().Add(brokenPageInterval)
	default:
		state.nextProbe = time.Time{} // broken but not reported yet, so probe again in the next poll
	}
	return true
}

// recordHealth tracks the health of an instance. When the instance recovers from a failed health check, all pages of its owner become due.
func (m *Monitor) recordHealth(p project, i *inventory.Instance, status launcher.Status) {
	if status == launcher.Unhealthy {
		m.wasUnhealthy[i.Name] = true
	}
	if !m.wasUnhealthy[i.Name] || !status.IsReady() {
		return
	}

	delete(m.wasUnhealthy, i.Name)
	for _, other := range instancesWithPages(p.apps[ownerOf(i.Config)]) {
		if state := m.pages[other.Name]; state != nil {
			state.nextProbe = time.Time{}
		}
	}
}

// dial returns a function that connects to a port of the instance through Incus's port forwarding, trying each of its addresses.
func (m *Monitor) dial(i *inventory.Instance) page.Dial {
	return func(ctx context.Context, port int) (conn net.Conn, err error) {
		for _, address := range i.Addresses() {
			conn, err = m.Incus.PortForward(ctx, i.Name, address, port)
			if !errors.Is(err, incus.ErrPortClosed) {
				break
			}
		}
		if errors.Is(err, incus.ErrUnsupported) {
			return nil, page.ErrNoRoute
		}
		return conn, err
	}
}

// pageAlert returns the alert for a broken page or port of an instance, or the zero Alert if there is none.
func (m *Monitor) pageAlert(i *inventory.Instance) Alert {
	state := m.pages[i.Name]
	if state == nil || len(state.faults) == 0 {
		return Alert{}
	}

	alert := Alert{Kind: kindBrokenPage, Text: i.Name + ": " + state.faults[0].Text, Port: state.faults[0].Port, grace: pageGrace}
	if m.Clock.Now().Sub(i.LastStart) < warmUpTime {
		alert.grace = warmUpTime
	}
	return alert
}
