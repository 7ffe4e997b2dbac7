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

// This file asks the pages that an apply has recorded. The instances don't learn the answers, so a broken page restarts nothing.

const (
	// pagePause is the time between two requests for a page that works. A request may wake a service, and is a line in its log.
	pagePause = 15 * time.Minute
	// brokenPause takes its place once a broken page has been reported.
	brokenPause = 30 * time.Second
	// pageGrace is how long a page must be broken. Until then, each look asks it again.
	pageGrace = 25 * time.Second
	// pageLimit is how long a look waits for one page, and pagesLimit for all pages. A request stays open for openLimit.
	pageLimit, pagesLimit, openLimit = 10 * time.Second, 15 * time.Second, 10 * time.Minute
	// warmUp is how long after its start an instance may still lack its page.
	warmUp = time.Minute
	// parallelVisits is how many stacks and Apps are asked at the same time.
	parallelVisits = 4
)

// visitPages asks the pages that are due.
func (m *Monitor) visitPages(ctx context.Context, p project) {
	ctx, stop := context.WithTimeout(ctx, pagesLimit)
	defer stop()

	known := m.visits
	m.visits = map[string]*visits{}
	for _, apps := range p.apps {
		for _, i := range withPages(apps) {
			v := known[i.Name]
			if record := i.Config[app.KeyPages]; v == nil || v.record != record {
				v = newVisits(i, m.ledger.Open[subjectOf(i)].Port)
			}
			m.visits[i.Name] = v
		}
	}

	turns := make(chan struct{}, parallelVisits)
	var visiting sync.WaitGroup
	for owner := range p.apps {
		visiting.Go(func() {
			turns <- struct{}{}
			m.visitOwner(ctx, p, owner)
			<-turns
		})
	}
	visiting.Wait()
}

// visitOwner asks one instance after the other, and none during an apply, which asks them itself.
func (m *Monitor) visitOwner(ctx context.Context, p project, owner string) {
	apps := p.apps[owner]
	start := latestStart(apps)
	var due []*inventory.Instance
	for _, i := range withPages(apps) {
		v := m.visits[i.Name]
		if v.open != nil && !m.collect(ctx, p, i, v, 0) {
			return
		}
		if i.Running() && (!m.Clock.Now().Before(v.due) || !v.start.Equal(start)) {
			due = append(due, i)
		}
	}
	if len(due) == 0 || m.isLocked(ctx, owner) {
		return
	}

	for _, i := range due {
		v := m.visits[i.Name]
		if !m.beginVisit(ctx, i, v) {
			continue
		}
		v.start = start
		if !m.collect(ctx, p, i, v, pageLimit) {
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

// withPages leaves out a stack with a service that was stopped on purpose, because any page may need that.
func withPages(apps []inventory.App) (all []*inventory.Instance) {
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

// beginVisit reports whether the instance can be asked.
func (m *Monitor) beginVisit(ctx context.Context, i *inventory.Instance, v *visits) bool {
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock}
	seen, err := reader.Instance(ctx, i.Tags.App, i.Name)
	if err != nil || seen == nil || len(seen.Addresses()) == 0 {
		return false
	}

	var questions page.Pages
	isNew := m.Clock.Now().Sub(i.Created) < pagePause // it may still work on the first request of its apply
	for _, p := range v.known {
		if p.Works() || !isNew {
			questions = append(questions, p)
		}
	}
	v.open = page.StartProbe(context.WithoutCancel(ctx), m.dial(seen), questions, openLimit)
	return true
}

// collect notes the answers of the open visit, and reports whether that is over.
func (m *Monitor) collect(ctx context.Context, p project, i *inventory.Instance, v *visits, patience time.Duration) (isOver bool) {
	answers, isOver := v.open.Wait(ctx, patience)
	if !answers.Cover(v.known.Required()) {
		if open, err := sockets.Open(ctx, m.Incus, i.Name); err == nil {
			v.ports = &open
		}
	}

	evidence := v.evidence(answers)
	evidence.Down = v.downBackends(p, i, evidence, m.Clock.Now())
	found := verdict.Of(evidence)
	v.faults = found.Faults
	if !isOver {
		return false
	}

	v.open = nil
	v.learn(answers, append(found.Unjudged, found.Faults...))
	switch isReported := m.ledger.Open[subjectOf(i)].Kind == pageless; {
	case len(v.faults) == 0:
		v.due = m.Clock.Now().Add(pagePause)
	case isReported:
		v.due = m.Clock.Now().Add(brokenPause)
	default:
		v.due = time.Time{}
	}
	return true
}

// noteHealth makes the pages of a stack or an App due when one of its instances recovers from a failed check.
func (m *Monitor) noteHealth(p project, i *inventory.Instance, status launcher.Status) {
	if status == launcher.Unhealthy {
		m.wasSick[i.Name] = true
	}
	if !m.wasSick[i.Name] || !status.IsReady() {
		return
	}

	delete(m.wasSick, i.Name)
	for _, other := range withPages(p.apps[ownerOf(i.Config)]) {
		if v := m.visits[other.Name]; v != nil {
			v.due = time.Time{}
		}
	}
}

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

// pageTrouble returns the zero Alert unless a page or a port of an instance is broken.
func (m *Monitor) pageTrouble(i *inventory.Instance) Alert {
	v := m.visits[i.Name]
	if v == nil || len(v.faults) == 0 {
		return Alert{}
	}

	t := Alert{Kind: pageless, Text: i.Name + ": " + v.faults[0].Text, Port: v.faults[0].Port, grace: pageGrace}
	if m.Clock.Now().Sub(i.LastStart) < warmUp {
		t.grace = warmUp
	}
	return t
}
