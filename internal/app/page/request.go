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

// This file probes a single page. It finds out whether the port speaks HTTP or HTTPS, requests the page, follows its redirects, and records the
// response in the Page. A Page is both the input and the result: it names the port and the path, and holds what the previous probe found.

// Dial connects to a port of one particular instance. All requests use it, so a redirect can never lead them to another host.
type Dial func(ctx context.Context, port int) (net.Conn, error)

// Errors that a Dial can return.
var (
	ErrClosed  = errors.New("the port is closed")
	ErrNoRoute = errors.New("there is no way to the instance") // the prober can't reach the instance, so the state of its pages is unknown
)

// Agent is the User-Agent of all requests.
const Agent = "homelabops-page-check"

const (
	// BaselineTimeout is the timeout for a request that records the baseline. It also caps the timeout for a port whose protocol is still unknown.
	BaselineTimeout = 5 * time.Second
	// CheckTimeout is the timeout for a request in a single check against the baseline.
	CheckTimeout = 30 * time.Second

	fallbackTimeout = time.Second      // for the second protocol, if the request with the first has timed out
	dialTimeout     = 10 * time.Second // for connecting, and for the TLS handshake
	bodyTimeout     = time.Second      // the body may be an endless stream
	maxBytes        = 256 << 10        // maximum size of a response that is read
	maxRedirects    = 5
	maxTarget       = 200 // maximum length of Page.Target
)

// probe requests the page and returns it with the new response, or with the reason for a failure. It returns the zero Page if the instance is
// unreachable.
func (p Page) probe(ctx context.Context, dial Dial, timeout time.Duration) Page {
	current, err := p.request(ctx, dial, timeout)
	switch {
	case errors.Is(err, ErrNoRoute):
		return Page{}
	case err != nil && ctx.Err() != nil:
		p.isUnfinished = true
		return p
	case err != nil:
		return current.withoutResponse(err)
	}

	// Applications such as MediaWiki redirect to the host name in their settings. Repeat the request to the same instance with that name. If the
	// instance serves the page then, the name is the service's own, and is remembered as Alias.
	host, _, _ := strings.Cut(current.Target, "/") // empty unless the redirects lead to another host
	if host == "" || current.DeniesAccess() {
		return current
	}
	withAlias := current
	withAlias.Alias = host
	withAlias, err = withAlias.request(ctx, dial, timeout)
	isServed := withAlias.Status < http.StatusMultipleChoices || withAlias.DeniesAccess() // the page itself, or a demand to log in
	if err != nil || !isServed {
		return current
	}
	return withAlias
}

// request returns the page with its current response, or an error if there is no response. It tries the more likely of HTTP and HTTPS first, and
// falls back to the other. The returned Page has the detected protocol even if there is an error.
func (p Page) request(ctx context.Context, dial Dial, timeout time.Duration) (Page, error) {
	if p.DeniesAccess() && !p.forceRequest { // access was denied last time, and another request could count as a failed login
		return p, p.connectOnly(ctx, dial)
	}
	if !p.speaksHTTP() {
		timeout = min(timeout, BaselineTimeout)
	}

	likely, unlikely := HTTP, HTTPS
	if p.Protocol == HTTPS || (!p.speaksHTTP() && p.Port%1000 == 443) { // 443, 8443, 9443 and so on
		likely, unlikely = HTTPS, HTTP
	}

	firstTry, err := p.fetch(ctx, dial, likely, timeout)
	timedOut := errors.Is(err, context.DeadlineExceeded)
	// Many HTTPS servers respond to a plain HTTP request with status 400. If the previous probe already settled on 400, HTTPS isn't tried again.
	mayWantTLS := likely == HTTP && firstTry.Status == http.StatusBadRequest && p.Status != firstTry.Status
	succeeded := err == nil && !mayWantTLS
	cannotConnect := errors.As(err, new(dialError))
	isSlowWebServer := firstTry.speaksHTTP() && (timedOut || errors.Is(err, errNoTLS))
	switch {
	case succeeded, cannotConnect, isSlowWebServer:
		return firstTry, err
	case timedOut && likely == HTTPS: // the handshake has succeeded, or the error would be errNoTLS
		firstTry.Protocol = HTTPS
		return firstTry, err
	case timedOut:
		timeout = min(timeout, fallbackTimeout)
	}

	// Try the other protocol. If that fails too, derive the port's protocol from the two errors.
	secondTry, secondErr := p.fetch(ctx, dial, unlikely, timeout)
	var headerErr tls.RecordHeaderError
	switch {
	case secondErr == nil:
		return secondTry, nil
	case mayWantTLS && errors.Is(secondErr, context.DeadlineExceeded): // an HTTPS server whose page is slow
		secondTry.Protocol = HTTPS
		return secondTry, secondErr
	case firstTry.speaksHTTP(), errors.As(secondErr, new(dialError)): // the second attempt reveals nothing new
	case errors.As(secondErr, &headerErr) && string(headerErr.RecordHeader[:]) == "HTTP/": // a plain HTTP server has rejected the handshake
		firstTry.Protocol = HTTP
	case p.Protocol == Silent, errors.Is(errors.Join(err, secondErr), errNotHTTP): // no reply in the previous probe either, or a reply in another protocol
		firstTry.Protocol = NotHTTP
	default: // the port accepts connections but doesn't reply, so the next probe decides
		firstTry.Protocol = Silent
	}
	return firstTry, err
}

// connectOnly checks that the port accepts a connection, without sending a request.
func (p Page) connectOnly(ctx context.Context, dial Dial) error {
	c := &client{dial: dial, port: p.Port}
	defer c.close()
	return c.connect(ctx, "") // the server name is needed only for TLS
}

// withoutResponse returns a copy of p without the fields that describe a response. failure is the reason why there is no response.
func (p Page) withoutResponse(failure error) Page {
	return Page{
		Port: p.Port, Path: p.Path, Host: p.Host, Proxy: p.Proxy, NeedsTCP: p.NeedsTCP, NeedsUDP: p.NeedsUDP,
		Protocol: p.Protocol, Alias: p.Alias, Failure: failure,
	}
}

// dialError wraps an error that occurred before a connection was established, and so reveals nothing about the port's protocol.
type dialError struct{ error }

func (e dialError) Unwrap() error { return e.error }

// fetch requests the page with the given protocol, and follows redirects as long as they stay on the same host name.
func (p Page) fetch(ctx context.Context, dial Dial, protocol Protocol, timeout time.Duration) (Page, error) {
	p = p.withoutResponse(nil)
	address, err := url.Parse(string(protocol) + "://" + cmp.Or(p.Alias, p.Host, p.localhost()) + p.Path)
	if err != nil {
		return p, dialError{err}
	}

	c := &client{dial: dial, port: p.Port, protocol: protocol}
	defer c.close()
	// Connect before the timeout starts, so that a busy Incus server isn't mistaken for a slow page.
	if err := c.connect(ctx, address.Hostname()); err != nil {
		return p, err
	}
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()

	var visited []string
	for {
		response, err := c.get(ctx, address)
		if err != nil {
			return p, err
		}
		p.Protocol = protocol
		visited = append(visited, address.String())

		switch next := response.redirect; {
		case next == nil:
			p.Target = formatTarget("", address) // the same host is left out
		case len(visited) > maxRedirects, slices.Contains(visited, next.String()): // a loop, perhaps because we send no cookies
		case !strings.EqualFold(next.Hostname(), address.Hostname()): // a redirect to another host is recorded, but not followed
			p.Target = formatTarget(next.Host, next)
		default:
			address = next
			continue
		}
		return p.withResponse(response), nil
	}
}

// withResponse returns a copy of p that records the response.
func (p Page) withResponse(response reply) Page {
	p.Status = response.status
	p.Size = roundSize(len(response.body))
	p.IsTruncated = response.isTruncated
	p.HasErrorTitle = response.hasErrorTitle()
	if !p.Works() || p.IsMissing() || p.HasErrorTitle {
		p.ErrorText = response.visibleText()
	}
	return p
}

// roundSize rounds down to two significant digits, so that a page with slightly varying content, such as the time of day, is recorded with the same
// size each time.
func roundSize(size int) int {
	unit := 1
	for size/unit >= 100 {
		unit *= 10
	}
	return size - size%unit
}

// localhost returns the default Host header. Most applications accept this name without configuration, and unlike an IP address it is the same for
// the old and the new instance.
func (p Page) localhost() string {
	if p.Port == 80 || p.Port == 443 {
		return "localhost"
	}
	return fmt.Sprint("localhost:", p.Port)
}

// formatTarget returns the value of Page.Target for a URL. It leaves out the query and any path parameters, which may contain a session ID.
func formatTarget(host string, address *url.URL) string {
	path, _, _ := strings.Cut(cmp.Or(address.EscapedPath(), "/"), ";")
	target := host + path
	return target[:min(len(target), maxTarget)]
}
