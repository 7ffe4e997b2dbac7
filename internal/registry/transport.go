package registry

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/http"
	"time"
)

// Network returns a transport that connects to registries, through the proxy in HTTPS_PROXY if there is one.
func Network() *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{}).DialContext, ForceAttemptHTTP2: true, IdleConnTimeout: 30 * time.Second,
	}
}

// withCertificates returns a copy of the transport that also trusts the given PEM certificates. A base that is not an *http.Transport is returned
// unchanged.
func withCertificates(base http.RoundTripper, certificates string) (http.RoundTripper, error) {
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
