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
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file asks the pages that an apply has recorded. The instances don't learn the answers, so a broken page restarts nothing.

const (
	// pagePause is the time between two requests for a page. Incus starts a process for each.
	pagePause = time.Minute
	// pageGrace is how long a page must be broken. Until its trouble is over, each look asks it again.
	pageGrace = 25 * time.Second
	// pageLimit is the time for one page, and pagesLimit that for all pages of one look.
	pageLimit, pagesLimit = 10 * time.Second, 15 * time.Second
	// warmUp is how long after its start an instance may still lack its page.
	warmUp = time.Minute
	// listenLimit is how long the monitor tries a port that has never answered.
	listenLimit = 15 * time.Minute
	// parallelVisits is how many instances are asked at the same time.
	parallelVisits = 4
)

// visits is what this process has seen of the pages of an instance, since an apply has recorded them.
type visits struct {
	record string // app.KeyPages
	since  time.Time
	due    time.Time
	pages  page.Pages
	worked map[int]bool // by port
}

// broken returns a page that has worked, and doesn't any more.
func (v *visits) broken() (p page.Page, found bool) {
	for _, p := range v.pages.Broken() {
		if v.worked[p.Port] {
			return p, true
		}
	}
	return page.Page{}, false
}

// visitPages asks the pages that are due. It leaves out a stack with a service that was stopped on purpose, because any page may need that.
func (m *Monitor) visitPages(ctx context.Context, p project) {
	ctx, stop := context.WithTimeout(ctx, pagesLimit)
	defer stop()

	known := m.visits
	m.visits = map[string]*visits{}
	turns := make(chan struct{}, parallelVisits)
	var visiting sync.WaitGroup
	for _, apps := range p.apps {
		if slices.ContainsFunc(apps, inventory.App.Halted) {
			continue
		}
		for _, i := range withPages(apps) {
			v := known[i.Name]
			if record := i.Config[app.KeyPages]; v == nil || v.record != record {
				v = m.newVisits(i)
			}
			m.visits[i.Name] = v

			visiting.Go(func() {
				turns <- struct{}{}
				m.visit(ctx, i, v)
				<-turns
			})
		}
	}
	visiting.Wait()
}

func withPages(apps []inventory.App) (all []*inventory.Instance) {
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
	v := &visits{record: i.Config[app.KeyPages], since: m.Clock.Now(), worked: map[int]bool{}}
	v.pages = page.Parse(v.record)
	for _, p := range v.pages.Working() {
		v.worked[p.Port] = true
	}
	v.worked[m.ledger.Open[subjectOf(i)].Port] = true
	return v
}

func (m *Monitor) visit(ctx context.Context, i *inventory.Instance, v *visits) {
	now := m.Clock.Now()
	if now.Before(v.due) || !i.Running() {
		return
	}
	reader := inventory.Reader{Incus: m.Incus, Clock: m.Clock}
	seen, err := reader.Instance(ctx, i.Tags.App, i.Name)
	if err != nil || seen == nil || len(seen.Addresses()) == 0 {
		return
	}

	if now.Sub(v.since) > listenLimit {
		v.pages = slices.DeleteFunc(v.pages, func(p page.Page) bool { return p.Protocol == "" })
	}
	v.pages = page.Survey(ctx, m.dial(seen), v.pages, pageLimit)
	for _, p := range v.pages.Working() {
		v.worked[p.Port] = true
	}

	_, isBroken := v.broken()
	isWell := !isBroken && m.ledger.Open[subjectOf(i)].Kind != pageless
	if isWell && ctx.Err() == nil {
		v.due = now.Add(pagePause)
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
