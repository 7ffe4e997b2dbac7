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
	// requestLimit is the time for one attempt of a request, with its body.
	requestLimit = 10 * time.Second
	// limitedAttempts is how often a request is sent at the rate limit, and longestPause the longest Retry-After for which it waits.
	limitedAttempts, longestPause = 3, 3 * time.Second
)

// Pauses are the waits between the attempts of a request or a download, if the registry is offline.
var Pauses = []time.Duration{2 * time.Second, 10 * time.Second, 30 * time.Second}

// sender sends the requests about one registry, including those for tokens and redirects.
type sender struct {
	next      http.RoundTripper
	server    *url.URL
	userAgent string
	clock     Clock
}

// RoundTrip implements http.RoundTripper.
func (s sender) RoundTrip(request *http.Request) (*http.Response, error) {
	request = request.Clone(request.Context())
	request.Header.Set("User-Agent", s.userAgent)
	if request.URL.Host == s.server.Host {
		request.URL.Scheme = s.server.Scheme // go-containerregistry 0.22 tries plain HTTP for all private addresses, and only for those
	}
	if request.URL.Scheme != "https" && s.server.Scheme == "https" {
		return nil, fmt.Errorf("%w: it redirects to %s without encryption", ErrUnreachable, request.URL.Host)
	}

	for attempt := 1; ; attempt++ {
		response, err := s.send(request)
		pause, repeats := pauseAfter(request, response, err, attempt)
		if !repeats {
			return response, err
		}
		if err := s.clock.Sleep(request.Context(), pause); err != nil {
			return nil, err
		}
	}
}

// send makes one attempt. It reads the body too, so that the limit and the repetition cover that.
func (s sender) send(request *http.Request) (*http.Response, error) {
	ctx, stop := context.WithTimeout(request.Context(), requestLimit)
	defer stop()

	var body []byte
	response, err := s.next.RoundTrip(request.WithContext(ctx))
	if err == nil {
		body, err = io.ReadAll(io.LimitReader(response.Body, maxDocument+1))
		_ = response.Body.Close()
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, fmt.Errorf("%w: no answer within %s", ErrUnreachable, requestLimit)
	case err != nil:
		return nil, err
	case response.StatusCode == http.StatusTooManyRequests:
		return nil, rateLimitOf(response.Header.Get("Retry-After"))
	}

	response.Body = io.NopCloser(bytes.NewReader(body))
	response.Request = request
	return response, nil
}

// pauseAfter returns the wait before the next attempt, and whether there is one.
func pauseAfter(request *http.Request, response *http.Response, err error, attempt int) (time.Duration, bool) {
	if request.Body != nil {
		return 0, false
	}

	if limit, isLimited := errors.AsType[rateLimit](err); isLimited {
		pause := limit.lasts
		if !limit.isTold {
			pause = time.Duration(attempt) * 250 * time.Millisecond
		}
		return pause, attempt < limitedAttempts && pause <= longestPause
	}

	patience := len(Pauses)
	if isInHaste(request.Context()) {
		patience = 0
	}
	if attempt > patience || !isAway(response, err) {
		return 0, false
	}
	return Pauses[attempt-1], true
}

// isAway reports whether a later attempt may succeed. A wrong name, protocol or certificate stays wrong.
func isAway(response *http.Response, err error) bool {
	if err == nil {
		return response.StatusCode >= http.StatusInternalServerError && response.StatusCode != http.StatusNotImplemented
	}
	if name, isOfName := errors.AsType[*net.DNSError](err); isOfName {
		return !name.IsNotFound
	}

	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	_, isPlain := errors.AsType[tls.RecordHeaderError](err)
	return !isUntrusted && !isPlain
}

// rateLimit is ErrRateLimit with the time that the registry has named.
type rateLimit struct {
	lasts  time.Duration
	isTold bool
}

// rateLimitOf parses the header Retry-After, which has seconds or a date.
func rateLimitOf(header string) rateLimit {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return rateLimit{time.Duration(seconds) * time.Second, true}
	}
	at, err := http.ParseTime(header)
	return rateLimit{max(time.Until(at), 0), err == nil}
}

func (r rateLimit) Error() string {
	if !r.isTold {
		return ErrRateLimit.Error()
	}
	return fmt.Sprintf("%s for the next %s", ErrRateLimit, r.lasts.Round(time.Second))
}

func (rateLimit) Unwrap() error { return ErrRateLimit }
