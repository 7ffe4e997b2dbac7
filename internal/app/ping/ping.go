// Package ping reports success or failure to the monitoring service at a ping_url, which is either a Healthchecks check or an Uptime Kuma monitor of
// the type Push. The URL is a secret, so it never appears in an error.
package ping

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/mask"
)

const (
	requestTimeout = 15 * time.Second
	maxAttempts    = 3
	// maxKumaMessage is the maximum length in bytes of the text for Uptime Kuma, which receives it in the URL.
	maxKumaMessage = 1500
)

// ErrDenied means that the monitoring service has rejected the credentials.
var ErrDenied = errors.New("it refuses the user, the password or the token")

// Report is a message to the monitoring service. A Report without a text is a heartbeat.
type Report struct {
	IsWell bool // true for success, false for a failure
	Text   string
}

// Request builds the HTTP request for the report. It recognizes Uptime Kuma by the path of address, and otherwise assumes Healthchecks.
func (r Report) Request(address *url.URL) *http.Request {
	if strings.Contains(address.Path, "/api/push/") {
		return r.uptimeKumaRequest(*address)
	}
	if r.IsWell {
		return NewRequest(address, r.Text)
	}
	return NewRequest(address.JoinPath("fail"), r.Text)
}

// uptimeKumaRequest sends the report in the query of a GET request, because Uptime Kuma 1 accepts no other method.
func (r Report) uptimeKumaRequest(address url.URL) *http.Request {
	status, text := "up", cmp.Or(r.Text, "OK")
	if !r.IsWell {
		status, text = "down", cmp.Or(r.Text, "A problem is still open.")
	}

	query := address.Query() // the URL that Uptime Kuma displays already has both parameters, so they must be replaced
	query.Set("status", status)
	query.Set("msg", mask.Shorten(text, maxKumaMessage))
	address.RawQuery = query.Encode()
	return NewRequest(&address, "")
}

// NewRequest returns a POST request with text as its body, or a GET request if text is empty.
func NewRequest(address *url.URL, text string) *http.Request {
	r := &http.Request{Method: http.MethodGet, URL: address, Header: http.Header{"User-Agent": {"homelabops-monitor"}}}
	if text == "" {
		return r
	}

	r.Method = http.MethodPost
	r.Header.Set("Content-Type", "text/plain; charset=utf-8")
	r.ContentLength = int64(len(text))
	r.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
	r.Body, _ = r.GetBody()
	return r
}

// Send sends the request, and returns an error unless the monitoring service has accepted it. transport may be nil for the default.
func Send(ctx context.Context, transport http.RoundTripper, request *http.Request) error {
	response, err := (&http.Client{Transport: transport, Timeout: requestTimeout}).Do(request.WithContext(ctx))
	if urlErr, hasURL := errors.AsType[*url.Error](err); hasURL {
		return urlErr.Err // strip the URL
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()

	body, _ := io.ReadAll(io.LimitReader(response.Body, 64)) // if the body can't be read, the status alone decides
	switch {
	case strings.HasPrefix(string(body), "OK ("): // Healthchecks ignored the ping: "OK (not found)" or "OK (rate limited)"
		return fmt.Errorf("it has answered %q", body)
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w (status %d)", ErrDenied, response.StatusCode)
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("it has answered with the status %d", response.StatusCode)
	case response.Request != nil && response.Request.Method != request.Method: // a redirect has turned the POST into a GET, without the text
		return errors.New("it redirects to another URL. Use that one")
	}
	return nil
}

// Deliver sends the report of a finished job, and retries a few times. The last attempt at a success report omits the text, because the monitoring
// service may accept only GET requests.
func (r Report) Deliver(ctx context.Context, transport http.RoundTripper, address *url.URL, sleep func(time.Duration)) (err error) {
	for attempt := range maxAttempts {
		sleep(time.Duration(attempt) * time.Second)
		if r.IsWell && attempt == maxAttempts-1 {
			r.Text = ""
		}
		if err = Send(ctx, transport, r.Request(address)); err == nil {
			return nil
		}
	}
	return fmt.Errorf("could not call ping_url: %w", err)
}
