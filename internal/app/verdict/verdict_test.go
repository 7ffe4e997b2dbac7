package verdict

import (
	"cmp"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/sockets"
)

// answer returns a page of 10 kB on a published port.
func answer(status int, edits ...func(*page.Page)) page.Pages {
	p := page.Page{Port: 80, Path: "/", Protocol: page.HTTP, Status: status, Target: "/", Size: 10_000, NeedsTCP: true}
	for _, edit := range edits {
		edit(&p)
	}
	return page.Pages{p}
}

func at(target string) func(*page.Page)  { return func(p *page.Page) { p.Target = target } }
func sized(bytes int) func(*page.Page)   { return func(p *page.Page) { p.Size = bytes } }
func failing(err error) func(*page.Page) { return func(p *page.Page) { p.Failure = err } }
func errorTitle(p *page.Page)            { p.HasErrorTitle = true }
func cutOff(p *page.Page)                { p.IsTruncated = true }
func unnamed(p *page.Page)               { p.NeedsTCP = false }
func proxy(p *page.Page)                 { p.Proxy = page.Gateway }
func relay(p *page.Page)                 { p.Proxy = page.Relay }

var (
	closed = answer(0, failing(page.ErrClosed))
	slow   = failing(context.DeadlineExceeded)
	broker = page.Pages{{Port: 1883, Protocol: page.NotHTTP, NeedsTCP: true}}
	names  = page.Pages{{Port: 53, Protocol: page.NotHTTP, NeedsUDP: true}}
	wiki   = []string{"wiki"}
)

func TestWhatANewVersionIsHeldTo(t *testing.T) {
	listens := func(ports ...int) *sockets.Ports { return &sockets.Ports{TCP: ports} }
	const gone = "doubt: is gone, because the new version has closed that port"
	const isClosed = "fault: doesn't answer: the port is closed"

	for name, c := range map[string]struct {
		Evidence // Baseline is a success, unless it is set
		want     string
	}{
		"the same page":          {Evidence{Responses: answer(200)}, ""},
		"a server error":         {Evidence{Responses: answer(500)}, "fault: answers 500 Internal Server Error"},
		"no answer yet":          {Evidence{Responses: answer(0, slow)}, "fault: has not answered yet"},
		"a page that was broken": {Evidence{Baseline: answer(500, unnamed), Responses: answer(500)}, ""},
		"no way to the instance": {Evidence{}, ""},

		"a proxy whose backend is down": {
			Evidence{Responses: answer(502, proxy), DownBackends: wiki}, "unjudged: answers 502 Bad Gateway while wiki is down or in a rollout",
		},
		"a proxy that waits for it": {
			Evidence{Responses: answer(0, slow, relay), DownBackends: wiki}, "unjudged: has not answered yet while wiki is down or in a rollout",
		},
		"one that passes an error on": {
			Evidence{Responses: answer(500, relay), DownBackends: wiki}, "unjudged: answers 500 Internal Server Error while wiki is down or in a rollout",
		},
		"one that is closed":           {Evidence{Responses: answer(0, failing(page.ErrClosed), relay), DownBackends: wiki}, isClosed},
		"one that works":               {Evidence{Responses: answer(200, relay), DownBackends: wiki}, ""},
		"a gateway that is slow":       {Evidence{Responses: answer(0, slow, proxy), DownBackends: wiki}, "fault: has not answered yet"},
		"a proxy whose backends serve": {Evidence{Responses: answer(504, proxy)}, "fault: answers 504 Gateway Timeout"},
		"a proxy with its own error":   {Evidence{Responses: answer(500, proxy), DownBackends: wiki}, "fault: answers 500 Internal Server Error"},
		"no proxy":                     {Evidence{Responses: answer(502), DownBackends: wiki}, "fault: answers 502 Bad Gateway"},

		"a port that listens again":   {Evidence{Baseline: broker, OpenPorts: listens(1883)}, ""},
		"a port that doesn't":         {Evidence{Baseline: broker, OpenPorts: listens(80)}, "fault: it doesn't listen on port 1883 any more"},
		"unknown ports":               {Evidence{Baseline: broker}, ""},
		"UDP that listens again":      {Evidence{Baseline: names, OpenPorts: &sockets.Ports{UDP: []int{53}}}, ""},
		"UDP that doesn't":            {Evidence{Baseline: names, OpenPorts: listens(53)}, "fault: it doesn't listen on port 53/udp any more"},
		"a closed page":               {Evidence{Responses: closed, OpenPorts: listens(81), HasHealthCheck: true}, isClosed},
		"a closed page without a way": {Evidence{OpenPorts: listens(81)}, "fault: it doesn't listen on port 80 any more"},
		"the port of a broken page": {
			Evidence{Baseline: answer(500), Responses: closed, OpenPorts: listens()}, "fault: it doesn't listen on port 80 any more",
		},
		"an unnamed port for another": {Evidence{Baseline: answer(200, unnamed), Responses: closed, OpenPorts: listens(81)}, gone},
		"an unnamed port and a check": {Evidence{Baseline: answer(200, unnamed), Responses: closed, HasHealthCheck: true}, gone},
		"an unnamed port and no more": {Evidence{Baseline: answer(200, unnamed), Responses: closed, OpenPorts: listens()}, isClosed},
		"an unnamed port and no list": {Evidence{Baseline: answer(200, unnamed), Responses: closed}, isClosed},
		"an error on an unnamed port": {
			Evidence{Baseline: answer(200, unnamed), Responses: answer(503), HasHealthCheck: true}, "fault: answers 503 Service Unavailable",
		},

		"a missing page":       {Evidence{Responses: answer(404)}, "fault: answers 404 Not Found, but the old version answered 200"},
		"one that was missing": {Evidence{Baseline: answer(404), Responses: answer(404)}, ""},
		"one that was no page": {Evidence{Baseline: answer(401), Responses: answer(404)}, "doubt: answers 404 Not Found, but the old version answered 401"},
		"an error page": {
			Evidence{Responses: answer(200, errorTitle, sized(600))}, "fault: is an error page, and has shrunk from about 10000 to 600 bytes",
		},
		"only another title": {Evidence{Responses: answer(200, errorTitle, sized(2600))}, ""},
		"a title that is no new": {
			Evidence{Baseline: answer(200, errorTitle), Responses: answer(200, errorTitle, sized(600))}, "doubt: has shrunk from about 10000 to 600 bytes",
		},

		"a collapsed page":      {Evidence{Responses: answer(200, sized(0))}, "doubt: has shrunk from about 10000 to 0 bytes"},
		"a body that was cut":   {Evidence{Responses: answer(200, sized(0), cutOff)}, ""},
		"a page that was small": {Evidence{Baseline: answer(200, sized(900)), Responses: answer(200, sized(2))}, ""},
		"a new refusal":         {Evidence{Responses: answer(403)}, "doubt: answers 403 Forbidden, but the old version answered 200"},
		"an old refusal":        {Evidence{Baseline: answer(401), Responses: answer(403, sized(9))}, ""},
		"a refusal that ends":   {Evidence{Baseline: answer(401), Responses: answer(200, sized(9))}, ""},
		"a refused host":        {Evidence{Responses: answer(400)}, "doubt: answers 400 Bad Request, but the old version answered 200"},
		"an installer":          {Evidence{Responses: answer(200, at("/install.php"))}, "doubt: ends at /install.php instead of /"},
		"another start page":    {Evidence{Responses: answer(200, at("/welcome"))}, "doubt: ends at /welcome instead of /"},
		"a first account":       {Evidence{Responses: answer(200, at("/auth/register"))}, "doubt: ends at /auth/register instead of /"},

		"a new password":         {Evidence{Responses: answer(401, sized(9))}, ""},
		"a new form for logins":  {Evidence{Responses: answer(200, at("/users/sign_in"), sized(9))}, ""},
		"a login in front of it": {Evidence{Responses: answer(404, at("/oauth2/start"))}, ""},
		"a login that is missing": {
			Evidence{Baseline: answer(200, at("/login")), Responses: answer(404, at("/login"))},
			"fault: answers 404 Not Found, but the old version answered 200",
		},
	} {
		if c.Baseline == nil {
			c.Baseline = answer(200)
		}

		v := Of(c.Evidence)
		var got []string
		for kind, findings := range map[string][]Finding{"fault: ": v.Faults, "doubt: ": v.Doubts, "unjudged: ": v.Unjudged} {
			for _, text := range Texts(findings) {
				got = append(got, kind+strings.TrimPrefix(text, "its page / on port 80 "))
			}
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}

		unknown, known := c.Evidence, c.Evidence
		unknown.DownBackends, known.DownBackends = nil, wiki
		if matters := len(Of(known).Unjudged) > 0; unknown.NeedsDown() != matters {
			t.Errorf("%s: it matters what is down: %t, but NeedsDown disagrees", name, matters)
		}
	}
}

func TestTheDeadlineFollowsTheWork(t *testing.T) {
	began := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	wrote := func(after time.Duration) func(*Evidence) {
		return func(e *Evidence) { e.Work = Work{LastProgress: began.Add(after)} }
	}
	written := func(edit func(*Evidence)) func(*Evidence) {
		return func(e *Evidence) {
			edit(e)
			e.Wait.IsAdaptive = false
		}
	}
	asItIs := func(*Evidence) {}

	for name, c := range map[string]struct {
		edit   func(*Evidence) // of a quiet stack whose page has answered 500 for a minute
		want   time.Duration   // 0 for the five minutes of the limit
		timing Timing
	}{
		"idle":                      {asItIs, time.Minute, Idle},
		"at work, or no counters":   {edit: func(e *Evidence) { e.Work.IsQuiet = false }},
		"a database outside":        {edit: func(e *Evidence) { e.Work.HasExternalDB = true }},
		"an answer that changes":    {edit: func(e *Evidence) { e.Wait.LastChange = began.Add(time.Second) }},
		"a recent step in the log":  {edit: func(e *Evidence) { e.Work.LastProgress = began.Add(time.Second) }},
		"the error of a backend":    {edit: func(e *Evidence) { e.Responses = answer(500, relay) }},
		"503":                       {edit: func(e *Evidence) { e.Responses = answer(503) }},
		"404":                       {edit: func(e *Evidence) { e.Responses = answer(404) }},
		"a slow answer":             {edit: func(e *Evidence) { e.Responses = answer(0, slow) }},
		"its own check fails":       {edit: func(e *Evidence) { e.IsUnhealthy = true }},
		"no fault":                  {edit: func(e *Evidence) { e.Responses = answer(200) }},
		"also a closed port":        {edit: func(e *Evidence) { e.Baseline[0].NeedsUDP, e.OpenPorts = true, &sockets.Ports{} }},
		"writes at the start":       {edit: wrote(3 * time.Minute)},
		"writes for seven minutes":  {wrote(7 * time.Minute), 8*time.Minute + 10*time.Second, Writing},
		"writes for ever":           {wrote(29 * time.Minute), 30 * time.Minute, Writing},
		"idle, by the user's limit": {edit: written(asItIs)},
		"writes, by the same":       {edit: written(wrote(7 * time.Minute))},
	} {
		e := Evidence{
			Baseline: answer(200), Responses: answer(500), Work: Work{IsQuiet: true},
			Wait: Wait{Began: began, LastChange: began, Now: began.Add(time.Minute), Limit: 5 * time.Minute, MinHealthy: 10 * time.Second, IsAdaptive: true},
		}
		c.edit(&e)

		if v := Of(e); v.Deadline.Sub(began) != cmp.Or(c.want, e.Wait.Limit) || v.Timing != c.timing {
			t.Errorf("%s: it has %s, with the timing %d", name, v.Deadline.Sub(began), v.Timing)
		}
	}
}
