package registry

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

const (
	// requestTimeout is the timeout for one attempt of a request, including reading the response body.
	requestTimeout = 10 * time.Second
	// maxRateLimitAttempts is how often a rate-limited request is sent in total. maxRetryAfter is the longest Retry-After that is worth waiting for.
	maxRateLimitAttempts, maxRetryAfter = 3, 3 * time.Second
)

// Pauses are the delays between the attempts of a request or a download while the registry is offline.
var Pauses = []time.Duration{2 * time.Second, 10 * time.Second, 30 * time.Second}

// sender is the transport for all requests that concern one registry, including token requests and redirects. It adds timeouts and retries, and prevents a
// downgrade from HTTPS to HTTP.
type sender struct {
	next      http.RoundTripper
	server    *url.URL
	userAgent string
	clock     Clock
	realm     *lanRealm
}

// RoundTrip implements http.RoundTripper.
func (s sender) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Header.Set("User-Agent", s.userAgent)
	s.realm.reveal(request)
	if request.URL.Host == s.server.Host {
		// Enforce the configured scheme. The library go-containerregistry 0.22 would choose by the address: it tries plain HTTP for all private
		// addresses, and only for those.
		request.URL.Scheme = s.server.Scheme
	}
	if request.URL.Scheme != "https" && s.server.Scheme == "https" {
		return nil, fmt.Errorf("%w: it redirects to %s without encryption", ErrUnreachable, request.URL.Host)
	}

	for attempt := 1; ; attempt++ {
		response, err := s.send(request)
		delay, retry := retryDelay(request, response, err, attempt)
		if !retry {
			return response, err
		}
		if err := s.clock.Sleep(request.Context(), delay); err != nil {
			return nil, err
		}
	}
}

// send makes one attempt. It also reads the response body, so that the timeout and the retries cover the download.
func (s sender) send(request *http.Request) (*http.Response, error) {
	ctx, stop := context.WithTimeout(request.Context(), requestTimeout)
	defer stop()

	var body []byte
	response, err := s.next.RoundTrip(request.WithContext(ctx))
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(response.Body, maxDocumentSize+1))
		_ = response.Body.Close()
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%w: no answer within %s", ErrUnreachable, requestTimeout)
	case err != nil:
		return nil, err
	case response.StatusCode == http.StatusTooManyRequests:
		return nil, rateLimitOf(response.Header.Get("Retry-After"))
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	response.Request = request
	if request.URL.Host == s.server.Host {
		s.realm.hide(response.Header, s.server)
	}
	return response, nil
}

// retryDelay returns the delay before the next attempt, and reports whether the request should be retried at all.
func retryDelay(request *http.Request, response *http.Response, err error, attempt int) (time.Duration, bool) {
	if request.Body != nil { // the first attempt has consumed the body
		return 0, false
	}

	if limit, isLimited := errors.AsType[rateLimit](err); isLimited {
		delay := limit.retryAfter
		if !limit.hasRetryAfter {
			delay = time.Duration(attempt) * 250 * time.Millisecond
		}
		return delay, attempt < maxRateLimitAttempts && delay <= maxRetryAfter
	}

	maxRetries := len(Pauses)
	if retriesDisabled(request.Context()) {
		maxRetries = 0
	}
	if attempt > maxRetries || !isTemporaryFailure(response, err) {
		return 0, false
	}
	return Pauses[attempt-1], true
}

// isTemporaryFailure reports whether a later attempt may succeed. An unknown host name, a wrong protocol and an untrusted certificate are permanent.
func isTemporaryFailure(response *http.Response, err error) bool {
	if err == nil {
		return response.StatusCode >= http.StatusInternalServerError && response.StatusCode != http.StatusNotImplemented
	}
	if dnsErr, isDNSError := errors.AsType[*net.DNSError](err); isDNSError {
		return !dnsErr.IsNotFound
	}

	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, isPlain := errors.AsType[tls.RecordHeaderError](err) // the server doesn't speak TLS
	return !isUntrusted && !isPlain
}

// rateLimit is an ErrRateLimit with the duration from the header Retry-After, if the response had a valid one.
type rateLimit struct {
	retryAfter    time.Duration
	hasRetryAfter bool
}

// rateLimitOf parses the header Retry-After, which contains either seconds or a date.
func rateLimitOf(header string) rateLimit {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return rateLimit{time.Duration(seconds) * time.Second, true}
	}
	at, err := http.ParseTime(header)
	return rateLimit{max(time.Until(at), 0), err == nil}
}

func (r rateLimit) Error() string {
	if !r.hasRetryAfter {
		return ErrRateLimit.Error()
	}
	return fmt.Sprintf("%s for the next %s", ErrRateLimit, r.retryAfter.Round(time.Second))
}

func (rateLimit) Unwrap() error { return ErrRateLimit }
