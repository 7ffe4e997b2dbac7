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

// visits tracks the pages of an instance, since an apply has recorded them.
type visits struct {
	record string         // app.KeyPages
	known  page.Pages     // the latest answers without a fault
	ports  *sockets.Ports // the latest list of its open ports; nil for none
	faults []verdict.Finding
	open   *page.BackgroundProbe // nil unless a request is open

	start time.Time // the latest one in its stack or App, when it was last asked
	due   time.Time // zero for now

	backends []incus.Instance // of a proxy: what ran outside its stack when its page last worked; nil before that
}

// newVisits keeps the trouble with a port open, also if an apply has recorded its page as broken since.
func newVisits(i *inventory.Instance, troubled int) *visits {
	v := &visits{record: i.Config[app.KeyPages]}
	recorded := page.Parse(v.record)
	v.known = slices.Clone(recorded)
	for n, p := range recorded {
		if p.Port == troubled && recorded.Broken().On(p.Port).Port != 0 {
			v.known[n].Status = http.StatusFound // it has worked, and no more is known
		}
	}

	v.faults = verdict.Of(v.evidence(recorded)).Faults
	return v
}

// evidence holds answers against the known ones. Only a new version may give up a port.
func (v *visits) evidence(answers page.Pages) verdict.Evidence {
	before := slices.Clone(v.known)
	for n, was := range before {
		before[n].NeedsTCP = was.NeedsTCP || was.Works()
	}
	return verdict.Evidence{Before: before, Answers: answers, Open: v.ports}
}

// learn makes the answers of a finished visit the known ones, unless they are worse.
func (v *visits) learn(answers page.Pages, failed []verdict.Finding) {
	for n, was := range v.known {
		now := answers.On(was.Port)
		isFaulty := slices.ContainsFunc(failed, func(f verdict.Finding) bool { return f.Port == was.Port })
		if now.Port != 0 && !isFaulty && (now.Works() || !was.Works()) {
			v.known[n] = now
		}
	}
}

// downBackends names the stacks and Apps that may be the cause of a proxy's answer. They have reports of their own.
func (v *visits) downBackends(p project, i *inventory.Instance, e verdict.Evidence, now time.Time) []string {
	if !slices.ContainsFunc(e.Answers, func(p page.Page) bool { return p.Proxy != page.NoProxy }) {
		return nil
	}

	others := p.Where(func(raw incus.Instance) bool { return ownerOf(raw.Config) != ownerOf(i.Config) && !isOurs(raw.Config) })
	switch {
	case !e.NeedsDown():
		v.backends = slices.DeleteFunc(others, func(raw incus.Instance) bool { return !raw.Running() })
		return nil
	case v.backends == nil:
		return p.Down(others, now.Add(-warmUp))
	}
	return p.Down(v.backends, now.Add(-warmUp))
}
