package page

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// Dial connects to a port of one instance. All requests go through it, so no redirect can lead them anywhere else.
type Dial func(ctx context.Context, port int) (net.Conn, error)

// The errors of a Dial.
var (
	ErrClosed  = errors.New("the port is closed")
	ErrNoRoute = errors.New("there is no way to the instance") // nothing can be said about its pages
)

// Agent is the User-Agent of all requests.
const Agent = "homelabops-page-check"

const (
	// SurveyLimit is how long a page may take to become a yardstick.
	SurveyLimit = 5 * time.Second
	// CheckLimit is how long it may take from then on. A new version has cold caches.
	CheckLimit = 30 * time.Second

	handshakeLimit = time.Second // for a port that has already let a request time out
	dialLimit      = 10 * time.Second
	bodyLimit      = 250 * time.Millisecond // only the status counts, but servers log a client that leaves early
	maxBytes       = 256 << 10              // of a response
	maxRedirects   = 5
	maxTarget      = 200
)

// Survey asks all pages at the same time, and returns them with their answers. If ctx ends first, a page keeps the answer that it had.
func Survey(ctx context.Context, dial Dial, known Pages, limit time.Duration) Pages {
	all := slices.Clone(known)
	var requests sync.WaitGroup
	for n, p := range known {
		if p.Protocol != Other {
			requests.Go(func() { all[n] = p.survey(ctx, dial, limit) })
		}
	}
	requests.Wait()
	return slices.DeleteFunc(all, func(p Page) bool { return p.Port == 0 })
}

// survey returns the zero value if there is no way to the instance.
func (p Page) survey(ctx context.Context, dial Dial, limit time.Duration) Page {
	now, err := p.Ask(ctx, dial, limit)
	switch {
	case errors.Is(err, ErrNoRoute):
		return Page{}
	case err != nil && ctx.Err() != nil:
		p.isLate = true
		return p
	}

	// Applications such as MediaWiki redirect to the name in their settings. If the service has a page under that name, it is its own.
	host, _, _ := strings.Cut(now.Target, "/")
	if host == "" {
		return now
	}
	named := now
	named.Alias = host
	named, err = named.Ask(ctx, dial, limit)
	if err != nil || named.Status >= http.StatusMultipleChoices {
		return now
	}
	return named
}

// Ask returns the page with its present answer. It returns an error if there is none.
func (p Page) Ask(ctx context.Context, dial Dial, limit time.Duration) (Page, error) {
	likely, unlikely := HTTP, HTTPS
	if p.Protocol == HTTPS || (!p.isWeb() && p.Port%1000 == 443) {
		likely, unlikely = HTTPS, HTTP
	}

	now, err := p.visit(ctx, dial, likely, limit)
	timedOut := errors.Is(err, context.DeadlineExceeded)
	mayWantTLS := likely == HTTP && now.Status == http.StatusBadRequest && p.Status != now.Status
	switch {
	case err == nil && !mayWantTLS, errors.As(err, new(dialError)), timedOut && now.isWeb():
		return now, err
	case timedOut:
		limit = min(limit, handshakeLimit)
	}

	second, secondErr := p.visit(ctx, dial, unlikely, limit)
	var greeting tls.RecordHeaderError
	switch {
	case secondErr == nil:
		return second, nil
	case now.isWeb(), errors.As(secondErr, new(dialError)):
	case errors.As(secondErr, &greeting) && string(greeting.RecordHeader[:]) == "HTTP/": // a web server whose page is slow
		now.Protocol = HTTP
	case p.Protocol == Silent, errors.Is(errors.Join(err, secondErr), errNotHTTP):
		now.Protocol = Other
	default:
		now.Protocol = Silent
	}
	return now, err
}

// dialError is an error that tells nothing about the protocol.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// visit asks with one protocol, and follows the redirects that keep the host's name.
func (p Page) visit(ctx context.Context, dial Dial, protocol Protocol, limit time.Duration) (Page, error) {
	p.Status = 0
	p.Target = ""
	p.Complaint = ""
	p.isLate = false
	at, err := url.Parse(string(protocol) + "://" + cmp.Or(p.Alias, p.Host, p.localhost()) + p.Path)
	if err != nil {
		return p, dialError{err}
	}

	c := &client{dial: dial, port: p.Port, protocol: protocol}
	defer c.close()
	if err := c.connect(ctx, at.Hostname()); err != nil { // a busy server is no slow page
		return p, err
	}
	ctx, stop := context.WithTimeout(ctx, limit)
	defer stop()

	var visited []string
	for {
		a, err := c.get(ctx, at)
		if err != nil {
			return p, err
		}
		p.Protocol = protocol
		visited = append(visited, at.String())

		switch next := a.next; {
		case next == nil:
			p.Target = targetOf("", at)
		case len(visited) > maxRedirects, slices.Contains(visited, next.String()): // they lead nowhere, maybe for lack of cookies
		case !strings.EqualFold(next.Hostname(), at.Hostname()):
			p.Target = targetOf(next.Host, next)
		default:
			at = next
			continue
		}
		p.Status = a.status
		if !p.Works() {
			p.Complaint = a.words()
		}
		return p, nil
	}
}

// localhost is the name that most applications accept without a setting. Unlike an address, it is the same for all instances.
func (p Page) localhost() string {
	if p.Port == 80 || p.Port == 443 {
		return "localhost"
	}
	return fmt.Sprint("localhost:", p.Port)
}

// targetOf leaves out the parts of an address that may name a session.
func targetOf(host string, at *url.URL) string {
	path, _, _ := strings.Cut(cmp.Or(at.EscapedPath(), "/"), ";")
	target := host + path
	return target[:min(len(target), maxTarget)]
}
