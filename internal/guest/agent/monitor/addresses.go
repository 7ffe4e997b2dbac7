package monitor

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"time"
)

// The name server may be one of the services that the monitor watches. So the monitor remembers where its receivers are.

const (
	lookupPause = 5 * time.Minute
	// lookupLimit outlasts the five seconds after which a resolver asks its second server.
	lookupLimit = 7 * time.Second
	// addressLimit is the time to connect to one remembered address.
	addressLimit = 3 * time.Second
)

// Lookup returns the addresses of a host.
type Lookup func(ctx context.Context, host string) ([]string, error)

// locate keeps the addresses of a receiver up to date.
func (m *Monitor) locate(ctx context.Context, to receiver) {
	box := m.ledger.outbox(to.argument())
	if m.Clock.Now().Sub(box.located) < lookupPause {
		return
	}

	ctx, stop := context.WithTimeout(ctx, lookupLimit)
	defer stop()
	if found, err := m.Lookup(ctx, to.host()); err == nil {
		box.Addresses = slices.Sorted(slices.Values(found))
	}
	if len(box.Addresses) > 0 {
		box.located = m.Clock.Now()
	}
}

// addressesOf is the key under which the context of a request has the remembered addresses of a host.
type addressesOf string

// NewTransport returns a transport that falls back on the remembered addresses. TLS still checks the name in the URL.
func NewTransport() http.RoundTripper {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialReceiver, DisableKeepAlives: true, TLSHandshakeTimeout: requestLimit}
}

func dialReceiver(ctx context.Context, network, address string) (net.Conn, error) {
	conn, failure := (&net.Dialer{Timeout: lookupLimit}).DialContext(ctx, network, address)
	if !errors.As(failure, new(*net.DNSError)) {
		return conn, failure
	}

	host, port, _ := net.SplitHostPort(address) // the dialer has accepted it
	remembered, _ := ctx.Value(addressesOf(host)).([]string)
	for _, one := range remembered {
		if conn, err := (&net.Dialer{Timeout: addressLimit}).DialContext(ctx, network, net.JoinHostPort(one, port)); err == nil {
			return conn, nil
		}
	}
	return nil, failure
}
