package incus

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// maxAnswer limits the size of a JSON response. A list of a thousand instances with state is about 10 MiB.
const maxAnswer = 256 << 20

// call is a request to the API.
type call struct {
	method    string
	path      string // escaped, begins with /1.0
	query     url.Values
	body      any             // sent as JSON
	raw       *strings.Reader // sent unchanged, as application/octet-stream
	header    http.Header
	etag      string // sent as If-Match
	global    bool   // not specific to a project
	target    bool   // the request names the cluster member chosen with UseTarget
	leader    bool   // in a cluster, the server needs its database leader to respond
	longPoll  bool   // waits for an operation; doesn't count towards MaxConcurrency
	noTimeout bool   // may take hours, so only the caller's context limits it
	stream    bool   // the response is the content of a file
	text      bool   // that content is plain text, as the metrics are
	limit     int64  // maximum size of the response if stream is set
	head      bool   // only the first limit bytes of a successful response are read, whatever its type
	shared    bool   // concurrent callers share one request, see sharedRead
	once      bool   // a failure is the answer, so it is not repeated
	skipTrust bool   // sent without calling ensureTrust first
}

// answer is a response of the server. If it is JSON with a status of success, nothing has checked it yet: the caller does, as it decodes it.
type answer struct {
	code   int
	header http.Header
	raw    []byte
}

// apiPath escapes and joins path segments: apiPath("instances", "web") is "/1.0/instances/web".
func apiPath(names ...string) string {
	var b strings.Builder
	b.WriteString("/1.0")
	for _, name := range names {
		b.WriteByte('/')
		b.WriteString(url.PathEscape(name))
	}
	return b.String()
}

// location returns the URL path and query string of a call.
func (c *Client) location(k call) string {
	query := url.Values{}
	for key, values := range k.query {
		query[key] = values
	}
	if !k.global && c.project != "" {
		query.Set("project", c.project)
	}
	if k.target && c.target != "" {
		query.Set("target", c.target)
	}
	if len(query) == 0 {
		return k.path
	}
	return k.path + "?" + query.Encode()
}

// withoutSecrets removes secrets from a URL's query string, for errors and logs.
func withoutSecrets(location string) string {
	path, rawQuery, found := strings.Cut(location, "?")
	if !found || !strings.Contains(rawQuery, "secret=") {
		return location
	}
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return path
	}
	query.Set("secret", "redacted")
	return path + "?" + query.Encode()
}

// get reads an object into out and returns its ETag.
func (c *Client) get(ctx context.Context, k call, out any) (string, error) {
	k.method = http.MethodGet
	got, err := c.do(ctx, k)
	if err != nil {
		return "", err
	}
	if err := c.decode(k, got, out); err != nil {
		return "", err
	}
	return got.header.Get("ETag"), nil
}

// write sends a write request and waits for it to complete, even if the server runs it as a background operation.
func (c *Client) write(ctx context.Context, k call) error {
	op, err := c.start(ctx, k)
	if err != nil {
		return err
	}
	return op.Wait(ctx)
}

// do sends a call and retries it if that is safe.
func (c *Client) do(ctx context.Context, k call) (*answer, error) {
	if !k.skipTrust {
		if err := c.ensureTrust(ctx); err != nil {
			return nil, err
		}
	}
	send := func(ctx context.Context) (*answer, error) {
		return c.repeat(ctx, k, func() (*answer, error) { return c.attempt(ctx, k) })
	}
	if k.shared {
		return sharedRead(ctx, c, k, send)
	}
	return send(ctx)
}

// attempt sends a call once.
func (c *Client) attempt(ctx context.Context, k call) (*answer, error) {
	if c.now != nil {
		defer c.link.cache.use(c.now)()
	}
	location := c.location(k)
	if !k.longPoll && !c.aside {
		if err := c.link.places.Acquire(ctx, 1); err != nil {
			return nil, givenUp(ctx, k, location)
		}
		defer c.link.places.Release(1)
	}
	if c.guard != nil && k.method != http.MethodGet {
		if err := c.guard(ctx); err != nil {
			return nil, &guardError{fmt.Errorf("%s %s was not sent: %w", k.method, withoutSecrets(location), err)}
		}
	}
	if ctx.Err() != nil {
		return nil, givenUp(ctx, k, location)
	}
	sent, stop := bounded(ctx, k)
	defer stop()
	req, err := c.request(sent, k, location)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	got, err := c.exchange(req, k, location)
	if k.method != http.MethodGet {
		c.invalidateAfterWrite(ctx, k)
	}
	c.log(ctx, k, location, began, got, err)
	return got, err
}

// givenUp returns the error for a call that was cancelled before it was sent.
func givenUp(ctx context.Context, k call, location string) *Error {
	cause := context.Cause(ctx)
	return &Error{Method: k.method, Path: withoutSecrets(location), Message: cause.Error() + " (not sent)", Err: errors.Join(ctx.Err(), cause)}
}

// guardError means that the function passed to Client.Guard rejected the call. The call is not retried, since that function has its
// own retries.
type guardError struct{ error }

func (n *guardError) Unwrap() error { return n.error }

func (c *Client) request(ctx context.Context, k call, location string) (*http.Request, error) {
	var body io.Reader
	contentType := "application/json"
	switch {
	case k.body != nil:
		encoded, err := json.Marshal(k.body)
		if err != nil {
			return nil, fmt.Errorf("incus: %s %s: encode: %w", k.method, withoutSecrets(location), err)
		}
		body = bytes.NewReader(encoded)
	case k.raw != nil:
		body, contentType = new(*k.raw), "application/octet-stream" // a retry reads it again
	}
	req, err := http.NewRequestWithContext(ctx, k.method, c.link.endpoint.base+location, body)
	if err != nil {
		return nil, &Error{Kind: ErrInvalid, Method: k.method, Path: withoutSecrets(location), Message: "the provider did not send the request, because its URL is invalid"}
	}
	c.authorize(req.Header)
	for key, values := range k.header {
		req.Header[key] = values
	}
	if body != nil {
		req.Header.Set("Content-Type", contentType)
	}
	if k.etag != "" {
		req.Header.Set("If-Match", k.etag)
	}
	return req, nil
}

// authorize sets the headers that every request needs, including websocket requests: the user agent and the OIDC token.
func (c *Client) authorize(header http.Header) {
	header.Set("User-Agent", c.link.cfg.UserAgent)
	if c.link.cfg.OIDCToken != "" {
		header.Set("Authorization", "Bearer "+c.link.cfg.OIDCToken)
		header.Set("X-Incus-oidc", "true")
	}
}

// exchange sends a request and reads the whole response.
func (c *Client) exchange(req *http.Request, k call, location string) (*answer, error) {
	resp, err := c.link.http.Do(req)
	if err != nil {
		return nil, lost(req.Context(), k, location, err)
	}
	defer resp.Body.Close()
	c.link.answered.Store(true)

	limit := int64(maxAnswer)
	if (k.stream || k.head) && k.limit > 0 {
		limit = k.limit
	}
	content, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return nil, lost(req.Context(), k, location, err)
	}
	if k.head && resp.StatusCode == http.StatusOK {
		return &answer{code: resp.StatusCode, header: resp.Header, raw: content}, nil
	}
	if int64(len(content)) > limit {
		return nil, &Error{Kind: ErrInvalid, Method: k.method, Path: withoutSecrets(location), Status: resp.StatusCode, Message: fmt.Sprintf("the response is larger than %d bytes", limit)}
	}
	got := &answer{code: resp.StatusCode, header: resp.Header, raw: content}
	if k.stream && (isStream(resp) || (k.text && resp.StatusCode == http.StatusOK)) {
		return got, nil
	}
	isJSON := strings.HasPrefix(resp.Header.Get("Content-Type"), "application/json")
	if !isJSON || k.stream || k.head || got.code >= http.StatusMultipleChoices {
		_, err = readEnvelope(got, k, location, nil)
	}
	return got, err
}

// lost returns the error for a request that got no response. The server may still have executed it.
func lost(ctx context.Context, k call, location string, err error) *Error {
	var uerr *url.Error
	if errors.As(err, &uerr) {
		err = uerr.Err // url.Error's text would repeat method and URL, including secrets
	}
	fail := &Error{Kind: ErrUnreachable, Method: k.method, Path: withoutSecrets(location), Message: err.Error(), Err: err}
	var silent noAnswer
	switch cause := context.Cause(ctx); {
	case errors.As(cause, &silent):
		fail.Message, fail.Err = cause.Error(), cause
	case cause != nil:
		fail.Kind, fail.Message, fail.Err = nil, cause.Error(), errors.Join(ctx.Err(), cause)
	}
	if k.method != http.MethodGet && !notSent(err) {
		fail.Message += " (outcome unknown)"
		fail.Err = errors.Join(ErrOutcomeUnknown, fail.Err)
	}
	return fail
}

func (c *Client) log(ctx context.Context, k call, location string, began time.Time, got *answer, err error) {
	if c.link.cfg.Logger == nil {
		return
	}
	fields := map[string]any{"method": k.method, "path": withoutSecrets(location), "took": time.Since(began).String()}
	if got != nil {
		fields["status"] = got.code
	}
	if err != nil {
		fields["error"] = err.Error()
	}
	c.link.cfg.Logger(ctx, "incus request", fields)
}
