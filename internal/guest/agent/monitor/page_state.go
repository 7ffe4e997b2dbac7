package monitor

import (
	"net/http"
	"slices"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/verdict"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file holds what the monitor remembers about the web pages of one instance. A page is the HTTP response of one port. An apply records the
// pages, and the monitor compares later responses with them; pages.go sends the requests.

// pageState tracks the pages of one instance since an apply last recorded them.
type pageState struct {
	recordedTag string                // the pages as an apply has encoded them in the instance's tag app.KeyPages
	baseline    page.Pages            // the latest acceptable response of each port
	ports       *sockets.Ports        // the instance's open ports when they were last read; nil if never
	faults      []verdict.Finding     // the problems found by the latest probe
	probe       *page.BackgroundProbe // the probe in progress, or nil

	ownerStart time.Time // the latest start of any instance of the same stack or App, as of the last probe
	nextProbe  time.Time // when to probe next; zero means now

	// backends is used if the instance is a reverse proxy. It lists the instances of other stacks and Apps that were running when the proxy's
	// page last worked, and is nil until then.
	backends []incus.Instance
}

// newPageState creates the state from the pages that an apply has recorded. alertPort is the port of the instance's open alert, or 0. If the apply
// has recorded that port's page while it was still broken, the broken page would pass as normal. So the baseline gets a working page for the port
// instead, which keeps the alert open.
func newPageState(i *inventory.Instance, alertPort int) *pageState {
	s := &pageState{recordedTag: i.Config[app.KeyPages]}
	recorded := page.Parse(s.recordedTag)
	s.baseline = slices.Clone(recorded)
	for n, p := range recorded {
		// OnPort returns the zero Page if the port is not among the broken ones.
		if p.Port == alertPort && recorded.Broken().OnPort(p.Port).Port != 0 {
			s.baseline[n].Status = http.StatusFound // stands for any working response; all we know is that the page used to work
		}
	}

	s.faults = verdict.Of(s.evidence(recorded)).Faults
	return s
}

// evidence pairs new responses with the baseline, as input for package verdict, which decides whether a page is broken. Every port whose page worked
// is required to stay open, because only a new version may legitimately close a port.
func (s *pageState) evidence(responses page.Pages) verdict.Evidence {
	before := slices.Clone(s.baseline)
	for n, was := range before {
		before[n].NeedsTCP = was.NeedsTCP || was.Works()
	}
	return verdict.Evidence{Baseline: before, Responses: responses, OpenPorts: s.ports}
}

// updateBaseline makes the responses of a finished probe the new baseline, except for ports that failed or stopped working.
func (s *pageState) updateBaseline(responses page.Pages, failed []verdict.Finding) {
	for n, was := range s.baseline {
		now := responses.OnPort(was.Port)
		isFaulty := slices.ContainsFunc(failed, func(f verdict.Finding) bool { return f.Port == was.Port })
		wasProbed := now.Port != 0
		if wasProbed && !isFaulty && (now.Works() || !was.Works()) {
			s.baseline[n] = now
		}
	}
}

// downBackends returns the stacks and Apps that are down and may therefore be the cause of a reverse proxy's error response. They have their own
// alerts, so the proxy needs none. While the proxy's page works, downBackends updates s.backends instead.
func (s *pageState) downBackends(p project, i *inventory.Instance, e verdict.Evidence, now time.Time) []string {
	isProxy := slices.ContainsFunc(e.Responses, func(p page.Page) bool { return p.Proxy != page.NoProxy })
	if !isProxy {
		return nil
	}

	others := p.Where(func(raw incus.Instance) bool {
		return ownerOf(raw.Config) != ownerOf(i.Config) && !isHelper(raw.Config)
	})
	warmUpStart := now.Add(-warmUpTime) // an instance that started after this time still counts as down
	switch {
	case !e.NeedsDown(): // no port has an error that a backend could have caused
		s.backends = slices.DeleteFunc(others, func(raw incus.Instance) bool { return !raw.Running() })
		return nil
	case s.backends == nil: // the page has not worked yet, so any other workload may be a backend
		return p.DownWorkloads(others, warmUpStart)
	}
	return p.DownWorkloads(s.backends, warmUpStart)
}
