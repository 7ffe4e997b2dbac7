package monitor

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"time"
)

// This file caches the IP addresses of the receivers, the services that the monitor sends its reports to. The DNS server may be one of the monitored
// workloads, and the monitor must still be able to report that it is down.

const (
	// lookupInterval is how often the cached addresses are refreshed.
	lookupInterval = 5 * time.Minute
	// lookupTimeout is longer than the five seconds after which a resolver tries its second DNS server.
	lookupTimeout = 7 * time.Second
	// cachedDialTimeout is the timeout for connecting to one cached address.
	cachedDialTimeout = 3 * time.Second
)

// Lookup returns the addresses of a host.
type Lookup func(ctx context.Context, host string) ([]string, error)

// refreshAddresses looks up the host of a receiver if that is due, and caches the addresses in the receiver's outbox. If the lookup fails, the
// previous addresses are kept.
func (m *Monitor) refreshAddresses(ctx context.Context, to receiver) {
	box := m.state.outbox(to.argument())
	if m.Clock.Now().Sub(box.lastLookup) < lookupInterval {
		return
	}

	ctx, stop := context.WithTimeout(ctx, lookupTimeout)
	defer stop()
	if found, err := m.Lookup(ctx, to.host()); err == nil {
		box.Addresses = slices.Sorted(slices.Values(found))
	}
	if len(box.Addresses) > 0 {
		box.lastLookup = m.Clock.Now()
	}
}

// cachedAddressesKey is the context key under which a request carries the cached addresses of a host. The key's value is the host name.
type cachedAddressesKey string

// NewTransport returns an HTTP transport that falls back to the cached addresses if DNS fails. TLS still verifies the host name in the URL.
func NewTransport() http.RoundTripper {
	return &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialReceiver, DisableKeepAlives: true, TLSHandshakeTimeout: requestTimeout}
}

func dialReceiver(ctx context.Context, network, address string) (net.Conn, error) {
	conn, failure := (&net.Dialer{Timeout: lookupTimeout}).DialContext(ctx, network, address)
	if !errors.As(failure, new(*net.DNSError)) {
		return conn, failure
	}

	host, port, _ := net.SplitHostPort(address) // can't fail, because the dialer has already parsed the address
	cached, _ := ctx.Value(cachedAddressesKey(host)).([]string)
	for _, ip := range cached {
		if conn, err := (&net.Dialer{Timeout: cachedDialTimeout}).DialContext(ctx, network, net.JoinHostPort(ip, port)); err == nil {
			return conn, nil
		}
	}
	return nil, failure
}
