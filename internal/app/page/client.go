package page

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"html"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"
)

// client sends requests to one port, whatever their addresses say. It keeps its connection if it can, because Incus starts a process for each.
type client struct {
	dial     Dial
	port     int
	protocol Protocol
	conn     net.Conn // nil between two connections
}

// These take the place of the errors of net/http, which quote what the service has sent.
var (
	errNotHTTP = errors.New("the port sent no HTTP response")
	errSilent  = errors.New("the connection ended without a response")
	errNoTLS   = errors.New("the port doesn't answer a TLS handshake")
)

// answer is the response to one request.
type answer struct {
	status int
	next   *url.URL // where it redirects to; nil for nowhere
	body   string
	isHTML bool
	isCut  bool
}

var (
	markup     = regexp.MustCompile(`(?is)<style\b.*?</style>|<script\b.*?</script>|<[^>]*>`)
	lineBreaks = regexp.MustCompile(`\s*\n\s*`)
	errorTitle = regexp.MustCompile(`(?i)<title\b[^>]*>[^<]*\b(error|exception|fatal|failed|failure|unavailable|not found|went wrong|w?h?oops)\b`)
)

func (a answer) hasErrorTitle() bool { return a.isHTML && errorTitle.MatchString(a.body) }

// words returns what a visitor would read.
func (a answer) words() string {
	if !a.isHTML {
		return a.body
	}
	text := markup.ReplaceAllString(a.body, " ")
	return html.UnescapeString(lineBreaks.ReplaceAllString(text, "\n"))
}

func (c *client) get(ctx context.Context, at *url.URL) (answer, error) {
	wasOpen := c.conn != nil
	a, err := c.exchange(ctx, at)
	if errors.Is(err, errSilent) && wasOpen { // a server may close a connection without notice
		return c.exchange(ctx, at)
	}
	return a, err
}

func (c *client) exchange(ctx context.Context, at *url.URL) (answer, error) {
	if err := c.connect(ctx, at.Hostname()); err != nil {
		return answer{}, err
	}
	conn := c.conn
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	if err := shakeHands(ctx, conn); err != nil {
		return answer{}, err
	}

	request := &http.Request{Method: http.MethodGet, URL: at, Header: http.Header{"User-Agent": {Agent}, "Accept": {"text/html,*/*"}}}
	if at.Scheme == string(HTTPS) { // the application may expect a proxy in front of it
		request.Header.Set("X-Forwarded-Proto", at.Scheme)
	}
	_ = request.Write(conn) // there is no response then

	input := bufio.NewReader(io.LimitReader(conn, maxBytes))
	if _, err := input.Peek(1); err != nil {
		c.close()
		return answer{}, cmp.Or(ctx.Err(), errSilent)
	}
	for {
		response, err := http.ReadResponse(input, request)
		if err != nil {
			c.close()
			return answer{}, cmp.Or(ctx.Err(), errNotHTTP)
		}
		if response.StatusCode < http.StatusOK { // an interim response
			continue
		}

		_ = conn.SetReadDeadline(time.Now().Add(bodyLimit))
		body, err := io.ReadAll(response.Body)
		if errors.Join(err, response.Body.Close()) != nil || response.Close {
			c.close()
		}
		_ = conn.SetReadDeadline(time.Time{})
		isHTML := strings.Contains(response.Header.Get("Content-Type"), "html")
		return answer{status: response.StatusCode, next: redirectOf(response), body: string(body), isHTML: isHTML, isCut: err != nil}, nil
	}
}

// shakeHands never returns a timeout, because that would stand for a request that is still open.
func shakeHands(ctx context.Context, conn net.Conn) error {
	secured, is := conn.(*tls.Conn)
	if !is {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, dialLimit)
	defer stop()
	err := secured.HandshakeContext(ctx)
	if err != nil && ctx.Err() != nil {
		return errNoTLS
	}
	return err
}

func redirectOf(response *http.Response) *url.URL {
	next, err := response.Location()
	if err != nil || response.StatusCode/100 != 3 {
		return nil
	}
	if next.Scheme != string(HTTP) && next.Scheme != string(HTTPS) {
		return nil
	}
	return next
}

func (c *client) connect(ctx context.Context, name string) error {
	if c.conn != nil {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, dialLimit)
	defer stop()
	conn, err := c.dial(ctx, c.port)
	if err != nil {
		return dialError{err}
	}

	c.conn = conn
	if c.protocol == HTTPS { // most certificates in containers are self-signed. Dial has chosen the instance, and the request has no secret.
		c.conn = tls.Client(conn, &tls.Config{ServerName: name, InsecureSkipVerify: true})
	}
	return nil
}

func (c *client) close() {
	if secured, is := c.conn.(*tls.Conn); is { // its own Close would wait for a server that doesn't read
		c.conn = secured.NetConn()
	}
	if c.conn != nil {
		_ = c.conn.Close()
	}
	c.conn = nil
}
