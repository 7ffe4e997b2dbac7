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

// client is a minimal HTTP client that sends every request to one port of an instance, regardless of the host and port in the URL. It reuses its
// connection if possible, because Incus starts a process for each new connection.
type client struct {
	dial     Dial
	port     int
	protocol Protocol
	conn     net.Conn // nil while there is no connection
}

// These errors replace those of net/http, which would quote the data that the service has sent.
var (
	errNotHTTP    = errors.New("the port sent no HTTP response")
	errNoResponse = errors.New("the connection ended without a response")
	errNoTLS      = errors.New("the port doesn't answer a TLS handshake")
)

// reply holds the parts of an HTTP response that the page check uses.
type reply struct {
	status      int
	redirect    *url.URL // target of a redirect; nil if the response is not a redirect
	body        string
	isHTML      bool
	isTruncated bool // the body could not be read to its end
}

var (
	markup     = regexp.MustCompile(`(?is)<style\b.*?</style>|<script\b.*?</script>|<[^>]*>`)
	lineBreaks = regexp.MustCompile(`\s*\n\s*`)
	errorTitle = regexp.MustCompile(`(?i)<title\b[^>]*>[^<]*\b(error|exception|fatal|failed|failure|unavailable|not found|went wrong|w?h?oops)\b`)
)

func (r reply) hasErrorTitle() bool { return r.isHTML && errorTitle.MatchString(r.body) }

// visibleText returns the body without HTML markup, roughly as a browser would show it.
func (r reply) visibleText() string {
	if !r.isHTML {
		return r.body
	}
	text := markup.ReplaceAllString(r.body, " ")
	return html.UnescapeString(lineBreaks.ReplaceAllString(text, "\n"))
}

// get sends a GET request. It retries once if a reused connection turns out to be closed, which a server may do without notice.
func (c *client) get(ctx context.Context, address *url.URL) (reply, error) {
	wasOpen := c.conn != nil
	response, err := c.roundTrip(ctx, address)
	if errors.Is(err, errNoResponse) && wasOpen {
		return c.roundTrip(ctx, address)
	}
	return response, err
}

// roundTrip sends one GET request and reads the response. It connects first if necessary.
func (c *client) roundTrip(ctx context.Context, address *url.URL) (reply, error) {
	if err := c.connect(ctx, address.Hostname()); err != nil {
		return reply{}, err
	}
	conn := c.conn
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	if err := handshake(ctx, conn); err != nil {
		return reply{}, err
	}

	request := &http.Request{Method: http.MethodGet, URL: address, Header: http.Header{"User-Agent": {Agent}, "Accept": {"text/html,*/*"}}}
	if address.Scheme == string(HTTPS) { // the application may expect to be behind a proxy that terminates TLS
		request.Header.Set("X-Forwarded-Proto", address.Scheme)
	}
	_ = request.Write(conn) // a failed write shows up below as a missing response

	input := bufio.NewReader(io.LimitReader(conn, maxBytes))
	if _, err := input.Peek(1); err != nil {
		c.close()
		return reply{}, cmp.Or(ctx.Err(), errNoResponse)
	}
	for {
		response, err := http.ReadResponse(input, request)
		if err != nil {
			c.close()
			return reply{}, cmp.Or(ctx.Err(), errNotHTTP)
		}
		if response.StatusCode < http.StatusOK { // an interim response
			continue
		}

		_ = conn.SetReadDeadline(time.Now().Add(bodyTimeout))
		body, err := io.ReadAll(response.Body)
		if errors.Join(err, response.Body.Close()) != nil || response.Close {
			c.close()
		}
		_ = conn.SetReadDeadline(time.Time{})
		isHTML := strings.Contains(response.Header.Get("Content-Type"), "html")
		return reply{status: response.StatusCode, redirect: redirectTarget(response), body: string(body), isHTML: isHTML, isTruncated: err != nil}, nil
	}
}

// handshake performs the TLS handshake if conn is a TLS connection. It reports a timeout as errNoTLS, because callers interpret a timeout error as a
// request that the server is still working on.
func handshake(ctx context.Context, conn net.Conn) error {
	tlsConn, isTLS := conn.(*tls.Conn)
	if !isTLS {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, dialTimeout)
	defer stop()
	err := tlsConn.HandshakeContext(ctx)
	if err != nil && ctx.Err() != nil {
		return errNoTLS
	}
	return err
}

// redirectTarget returns the URL that a response redirects to, or nil if it is not a redirect to an HTTP or HTTPS URL.
func redirectTarget(response *http.Response) *url.URL {
	next, err := response.Location()
	if err != nil || response.StatusCode/100 != 3 {
		return nil
	}
	if next.Scheme != string(HTTP) && next.Scheme != string(HTTPS) {
		return nil
	}
	return next
}

// connect opens a connection unless the client has one. serverName is the host name to send in the TLS handshake.
func (c *client) connect(ctx context.Context, serverName string) error {
	if c.conn != nil {
		return nil
	}

	ctx, stop := context.WithTimeout(ctx, dialTimeout)
	defer stop()
	conn, err := c.dial(ctx, c.port)
	if err != nil {
		return dialError{err}
	}

	c.conn = conn
	// The certificate is not verified, because most certificates in containers are self-signed. This is safe: Dial has already selected the instance,
	// and the request contains no secret.
	if c.protocol == HTTPS {
		c.conn = tls.Client(conn, &tls.Config{ServerName: serverName, InsecureSkipVerify: true})
	}
	return nil
}

func (c *client) close() {
	if tlsConn, isTLS := c.conn.(*tls.Conn); isTLS { // tls.Conn.Close would block if the server doesn't read
		c.conn = tlsConn.NetConn()
	}
	if c.conn != nil {
		_ = c.conn.Close()
	}
	c.conn = nil
}
