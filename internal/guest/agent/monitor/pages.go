package monitor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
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

// visits is what this process has seen of the pages of an instance, since an apply has recorded them.
type visits struct {
	record string     // app.KeyPages
	start  time.Time  // the latest one in its stack or App, when it was last asked
	due    time.Time  // zero for now
	known  page.Pages // the latest answers that have worked
	pages  page.Pages // the latest answers
	worked map[int]bool
	open   *page.Visit // nil unless a request is open

	wasSick  bool
	backends []incus.Instance // of a proxy: what ran outside its stack when its page last worked; nil before that
	down     []string         // the stacks and Apps of those that don't serve now
}

// broken returns a page that has worked, and doesn't any more.
func (v *visits) broken() (p page.Page, found bool) {
	for _, p := range v.pages.Broken() {
		if v.worked[p.Port] && (!p.BlamesBackend() || len(v.down) == 0) {
			return p, true
		}
	}
	return page.Page{}, false
}

// noteBackends finds out whether another stack may be the cause of a proxy's answer. That stack has a report of its own.
func (v *visits) noteBackends(p project, i *inventory.Instance, now time.Time) {
	v.down = nil
	if !slices.ContainsFunc(v.pages, func(p page.Page) bool { return p.IsProxy }) {
		return
	}

	others := p.Where(func(raw incus.Instance) bool { return ownerOf(raw.Config) != ownerOf(i.Config) && !isOurs(raw.Config) })
	switch {
	case !slices.ContainsFunc(v.pages, page.Page.BlamesBackend):
		v.backends = slices.DeleteFunc(others, func(raw incus.Instance) bool { return !raw.Running() })
	case v.backends == nil:
		v.down = p.Down(others, now.Add(-warmUp))
	default:
		v.down = p.Down(v.backends, now.Add(-warmUp))
	}
}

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
				v = m.newVisits(i)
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

// newVisits keeps a trouble open, also if an apply has recorded the page as broken since.
func (m *Monitor) newVisits(i *inventory.Instance) *visits {
	v := &visits{record: i.Config[app.KeyPages], worked: map[int]bool{}}
	v.known = page.Parse(v.record)
	v.pages = v.known
	for _, p := range v.pages.Working() {
		v.worked[p.Port] = true
	}
	v.worked[m.ledger.Open[subjectOf(i)].Port] = true
	return v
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
		if v.worked[p.Port] || !isNew {
			questions = append(questions, p)
		}
	}
	v.open = page.Begin(context.WithoutCancel(ctx), m.dial(seen), questions, openLimit)
	return true
}

// collect notes the answers of the open visit, and reports whether that is over.
func (m *Monitor) collect(ctx context.Context, p project, i *inventory.Instance, v *visits, patience time.Duration) (isOver bool) {
	v.pages, isOver = v.open.Wait(ctx, patience)
	v.noteBackends(p, i, m.Clock.Now())
	if !isOver {
		return false
	}

	v.open = nil
	for n, was := range v.known {
		if now := v.pages.On(was.Port); now.Works() || (now.Port != 0 && !was.Works()) {
			v.known[n] = now
			v.worked[now.Port] = v.worked[now.Port] || now.Works()
		}
	}

	_, isBroken := v.broken()
	switch isReported := m.ledger.Open[subjectOf(i)].Kind == pageless; {
	case !isBroken:
		v.due = m.Clock.Now().Add(pagePause)
	case isReported:
		v.due = m.Clock.Now().Add(brokenPause)
	default:
		v.due = time.Time{}
	}
	return true
}

// noteHealth makes the pages of an instance due when it recovers from a failed check.
func (m *Monitor) noteHealth(i *inventory.Instance, status launcher.Status) {
	v := m.visits[i.Name]
	if v == nil {
		return
	}

	if v.wasSick && status.IsReady() {
		v.due = time.Time{}
	}
	v.wasSick = status == launcher.Unhealthy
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

// pageTrouble returns the zero Trouble unless a page of an instance is broken.
func (m *Monitor) pageTrouble(i *inventory.Instance) Trouble {
	v := m.visits[i.Name]
	if v == nil {
		return Trouble{}
	}
	p, isBroken := v.broken()
	if !isBroken {
		return Trouble{}
	}

	t := Trouble{Kind: pageless, Text: fmt.Sprintf("the page of %s on port %d %s", i.Name, p.Port, p.Answer()), Port: p.Port, grace: pageGrace}
	if m.Clock.Now().Sub(i.LastStart) < warmUp {
		t.grace = warmUp
	}
	return t
}
