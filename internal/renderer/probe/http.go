package probe

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// request is one HTTP health check.
type request struct {
	url    string
	host   string // Host header; empty for the URL's host
	wanted []int
}

func newRequest(t renderer.Target, p renderer.HTTPProbe) request {
	path := p.Path
	if path == "" {
		path = "/"
	}
	where := hostPort(t, p.Port)
	if p.Loopback {
		where = net.JoinHostPort("127.0.0.1", strconv.Itoa(p.Port))
	}
	return request{url: "http://" + where + path, host: p.Host, wanted: p.Status}
}

// send sends the request over conn. It uses no proxy or cookies and never dials, so the response is sure to come from the
// instance being checked.
func (q request) send(ctx context.Context, conn net.Conn) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, q.url, nil)
	if err != nil {
		return err
	}
	if q.host != "" {
		req.Host = q.host
	}
	req.Header.Set("User-Agent", "homelabops-health")
	transport := &http.Transport{
		DialContext:        func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		DisableKeepAlives:  true,
		DisableCompression: true,
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_ = conn.SetReadDeadline(time.Now().Add(launcher.BodyLimit))
	if _, err := io.CopyN(io.Discard, resp.Body, launcher.MaxBody); errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s, but the connection broke before the end of the response", statusText(resp.StatusCode))
	}
	return q.checkStatus(resp.StatusCode)
}

// checkStatus returns an error if the status is not healthy.
func (q request) checkStatus(status int) error {
	if len(q.wanted) == 0 {
		if status >= 200 && status <= 399 {
			return nil
		}
		return errors.New(statusText(status))
	}
	if slices.Contains(q.wanted, status) {
		return nil
	}
	return fmt.Errorf("%s, expected %s", statusText(status), statusWords(q.wanted))
}

// statusWords formats HTTP status codes for an error message, collapsing three or more consecutive codes into a range.
func statusWords(statuses []int) string {
	sorted := slices.Compact(slices.Sorted(slices.Values(statuses)))
	var words []string
	for len(sorted) > 0 {
		run := 1
		for run < len(sorted) && sorted[run] == sorted[0]+run {
			run++
		}
		if run > 2 {
			words = append(words, fmt.Sprintf("%d to %d", sorted[0], sorted[run-1]))
		} else {
			run = 1
			words = append(words, fmt.Sprint(sorted[0]))
		}
		sorted = sorted[run:]
	}
	return strings.Join(words, " or ")
}

func statusText(status int) string {
	return strings.TrimSpace(fmt.Sprintf("%d %s", status, http.StatusText(status)))
}
