package registry

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

const (
	// attempts is how often a request is sent if the registry is busy.
	attempts = 3
	// longestPause is the longest Retry-After for which a request waits.
	longestPause = 3 * time.Second
)

// Network returns a transport that connects to registries, through the proxy in HTTPS_PROXY if there is one.
func Network() *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{}).DialContext, ForceAttemptHTTP2: true, IdleConnTimeout: 30 * time.Second,
	}
}

// trusting returns a transport that also trusts the certificates in PEM text.
func trusting(base http.RoundTripper, certificates string) (http.RoundTripper, error) {
	network, ok := base.(*http.Transport)
	if !ok || certificates == "" {
		return base, nil
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		roots = x509.NewCertPool()
	}
	if !roots.AppendCertsFromPEM([]byte(certificates)) {
		return nil, fmt.Errorf("%w: its `certificate` is not valid PEM", ErrUnreachable)
	}
	network = network.Clone()
	network.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return network, nil
}

// sender sends the requests about one registry, including those for tokens and redirects.
type sender struct {
	next      http.RoundTripper
	server    *url.URL
	userAgent string
}

// RoundTrip implements http.RoundTripper. The requests have no body, so they can be repeated.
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
		response, err := s.next.RoundTrip(request)
		if err != nil || !busy(response.StatusCode) {
			return response, err
		}
		pause, told := retryAfter(response.Header.Get("Retry-After"))
		if !told {
			pause = time.Duration(attempt) * 250 * time.Millisecond
		}
		last := attempt == attempts || pause > longestPause || request.Body != nil
		if last && response.StatusCode != http.StatusTooManyRequests {
			return response, nil
		}
		_ = response.Body.Close()
		switch {
		case last && told:
			return nil, fmt.Errorf("%w for the next %s", ErrRateLimit, pause.Round(time.Second))
		case last:
			return nil, ErrRateLimit
		}
		select {
		case <-time.After(pause):
		case <-request.Context().Done():
			return nil, request.Context().Err()
		}
	}
}

func busy(status int) bool {
	return status == http.StatusTooManyRequests || (status >= http.StatusBadGateway && status <= http.StatusGatewayTimeout)
}

// retryAfter parses the header Retry-After, which has seconds or a date.
func retryAfter(header string) (time.Duration, bool) {
	if seconds, err := strconv.ParseUint(header, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second, true
	}
	at, err := http.ParseTime(header)
	return max(time.Until(at), 0), err == nil
}
