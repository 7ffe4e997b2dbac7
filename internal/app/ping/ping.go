// Package ping calls a ping_url: a check at Healthchecks, or a monitor of the type Push in Uptime Kuma. The URL is a secret, so no error has it.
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
	requestLimit = 15 * time.Second
	tries        = 3
	// maxQuery limits the text that Uptime Kuma gets in its URL.
	maxQuery = 1500
)

// ErrDenied means that the receiver has refused the login.
var ErrDenied = errors.New("it refuses the user, the password or the token")

// Report is a message to a receiver. Without a text, it is a heartbeat.
type Report struct {
	IsWell bool
	Text   string
}

// Request returns the request in the form that the receiver at an address expects.
func (r Report) Request(address *url.URL) *http.Request {
	if strings.Contains(address.Path, "/api/push/") {
		return r.toUptimeKuma(*address)
	}
	if r.IsWell {
		return NewRequest(address, r.Text)
	}
	return NewRequest(address.JoinPath("fail"), r.Text)
}

// toUptimeKuma uses GET, because release 1 takes nothing else.
func (r Report) toUptimeKuma(address url.URL) *http.Request {
	status, text := "up", cmp.Or(r.Text, "OK")
	if !r.IsWell {
		status, text = "down", cmp.Or(r.Text, "A problem is still open.")
	}

	query := address.Query() // the URL that it shows has both keys already
	query.Set("status", status)
	query.Set("msg", mask.Shorten(text, maxQuery))
	address.RawQuery = query.Encode()
	return NewRequest(&address, "")
}

// NewRequest returns a POST with a text, or a GET if that is empty.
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

// Send returns an error unless the receiver has taken a request. web is nil for the default transport.
func Send(ctx context.Context, web http.RoundTripper, request *http.Request) error {
	response, err := (&http.Client{Transport: web, Timeout: requestLimit}).Do(request.WithContext(ctx))
	if failed, hasURL := errors.AsType[*url.Error](err); hasURL {
		return failed.Err
	}
	if err != nil {
		return err
	}
	defer response.Body.Close()

	answer, _ := io.ReadAll(io.LimitReader(response.Body, 64)) // a status without an answer is a confirmation too
	switch {
	case strings.HasPrefix(string(answer), "OK ("): // as in "OK (not found)" and "OK (rate limited)" of Healthchecks
		return fmt.Errorf("it has answered %q", answer)
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		return fmt.Errorf("%w (status %d)", ErrDenied, response.StatusCode)
	case response.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("it has answered with the status %d", response.StatusCode)
	case response.Request != nil && response.Request.Method != request.Method: // the redirect has dropped the text
		return errors.New("it redirects to another URL. Use that one")
	}
	return nil
}

// Deliver sends the report of a job that has ended, with a few tries. The last one leaves out the text of a good report, because the receiver may
// take only GET.
func (r Report) Deliver(ctx context.Context, web http.RoundTripper, address *url.URL, sleep func(time.Duration)) (err error) {
	for try := range tries {
		sleep(time.Duration(try) * time.Second)
		if r.IsWell && try == tries-1 {
			r.Text = ""
		}
		if err = Send(ctx, web, r.Request(address)); err == nil {
			return nil
		}
	}
	return fmt.Errorf("could not call ping_url: %w", err)
}
