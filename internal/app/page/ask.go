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
	// SurveyLimit is how long a page may take to become a yardstick. A port of an unknown protocol never gets longer.
	SurveyLimit = 5 * time.Second
	// CheckTimeout is how long it may take in a single check.
	CheckTimeout = 30 * time.Second

	handshakeLimit = time.Second // for a port that has already let a request time out
	dialLimit      = 10 * time.Second
	bodyLimit      = time.Second // a stream never ends
	maxBytes       = 256 << 10   // of a response
	maxRedirects   = 5
	maxTarget      = 200
)

// survey returns the zero value if there is no way to the instance.
func (p Page) survey(ctx context.Context, dial Dial, limit time.Duration) Page {
	now, err := p.ask(ctx, dial, limit)
	switch {
	case errors.Is(err, ErrNoRoute):
		return Page{}
	case err != nil && ctx.Err() != nil:
		p.isLate = true
		return p
	case err != nil:
		return now.withoutAnswer(err)
	}

	// Applications such as MediaWiki redirect to the name in their settings. If the service has a page under that name, it is its own.
	host, _, _ := strings.Cut(now.Target, "/")
	if host == "" || now.IsGuarded() {
		return now
	}
	named := now
	named.Alias = host
	named, err = named.ask(ctx, dial, limit)
	if err != nil || (named.Status >= http.StatusMultipleChoices && !named.IsGuarded()) {
		return now
	}
	return named
}

// ask returns the page with its present answer. It returns an error if there is none.
func (p Page) ask(ctx context.Context, dial Dial, limit time.Duration) (Page, error) {
	if p.IsGuarded() && !p.isDue {
		return p, p.knock(ctx, dial)
	}
	if !p.isWeb() {
		limit = min(limit, SurveyLimit)
	}

	likely, unlikely := HTTP, HTTPS
	if p.Protocol == HTTPS || (!p.isWeb() && p.Port%1000 == 443) {
		likely, unlikely = HTTPS, HTTP
	}

	now, err := p.visit(ctx, dial, likely, limit)
	timedOut := errors.Is(err, context.DeadlineExceeded)
	mayWantTLS := likely == HTTP && now.Status == http.StatusBadRequest && p.Status != now.Status
	switch {
	case err == nil && !mayWantTLS, errors.As(err, new(dialError)), now.isWeb() && (timedOut || errors.Is(err, errNoTLS)):
		return now, err
	case timedOut && likely == HTTPS:
		now.Protocol = HTTPS
		return now, err
	case timedOut:
		limit = min(limit, handshakeLimit)
	}

	second, secondErr := p.visit(ctx, dial, unlikely, limit)
	var greeting tls.RecordHeaderError
	switch {
	case secondErr == nil:
		return second, nil
	case mayWantTLS && errors.Is(secondErr, context.DeadlineExceeded): // a web server with TLS, whose page is slow
		second.Protocol = HTTPS
		return second, secondErr
	case now.isWeb(), errors.As(secondErr, new(dialError)):
	case errors.As(secondErr, &greeting) && string(greeting.RecordHeader[:]) == "HTTP/": // the same without TLS
		now.Protocol = HTTP
	case p.Protocol == Silent, errors.Is(errors.Join(err, secondErr), errNotHTTP):
		now.Protocol = Other
	default:
		now.Protocol = Silent
	}
	return now, err
}

// knock connects to the port, and sends nothing.
func (p Page) knock(ctx context.Context, dial Dial) error {
	c := &client{dial: dial, port: p.Port}
	defer c.close()
	return c.connect(ctx, "")
}

// withoutAnswer returns the question of a page. failure says why it has no answer.
func (p Page) withoutAnswer(failure error) Page {
	return Page{
		Port: p.Port, Path: p.Path, Host: p.Host, Proxy: p.Proxy, NeedsTCP: p.NeedsTCP, NeedsUDP: p.NeedsUDP,
		Protocol: p.Protocol, Alias: p.Alias, Failure: failure,
	}
}

// dialError is an error that tells nothing about the protocol.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// visit asks with one protocol, and follows the redirects that keep the host's name.
func (p Page) visit(ctx context.Context, dial Dial, protocol Protocol, limit time.Duration) (Page, error) {
	p = p.withoutAnswer(nil)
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
		return p.with(a), nil
	}
}

func (p Page) with(a answer) Page {
	p.Status = a.status
	p.Size = rounded(len(a.body))
	p.IsCut = a.isCut
	p.HasErrorTitle = a.hasErrorTitle()
	if !p.Works() || p.IsMissing() || p.HasErrorTitle {
		p.Complaint = a.words()
	}
	return p
}

// rounded keeps two digits, so that a page with the time of day has the same record each time.
func rounded(size int) int {
	unit := 1
	for size/unit >= 100 {
		unit *= 10
	}
	return size - size%unit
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
