package incus

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"
)

// dialTimeout is the timeout for connecting. The TLS handshake has a separate timeout of the same length.
const dialTimeout = 10 * time.Second

// notSentError marks a request that was never sent and is therefore safe to retry.
type notSentError struct{ err error }

func (e *notSentError) Error() string { return e.err.Error() }
func (e *notSentError) Unwrap() error { return e.err }

func notSent(err error) bool {
	var marked *notSentError
	if errors.As(err, &marked) {
		return true
	}
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial"
}

// newTransport returns the HTTP transport and a function that closes its idle connections. The transport only supports HTTP/1.1, which
// websockets and upgrades need.
func newTransport(cfg Config, ep endpoint) (http.RoundTripper, func(), error) {
	pair, err := cfg.keyPair()
	if err != nil {
		return nil, nil, err
	}
	pin, err := cfg.pin()
	if err != nil {
		return nil, nil, err
	}
	if cfg.Transport != nil {
		closeIdle := func() {}
		if closer, ok := cfg.Transport.(interface{ CloseIdleConnections() }); ok {
			closeIdle = closer.CloseIdleConnections
		}
		return cfg.Transport, closeIdle, nil
	}

	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second}
	idle := cfg.MaxConcurrency
	if idle <= 0 {
		idle = defaultConcurrency
	}
	transport := &http.Transport{
		MaxIdleConns:        idle,
		MaxIdleConnsPerHost: idle,
		IdleConnTimeout:     30 * time.Second,
		// Proxy is nil: HTTPS_PROXY and similar variables are ignored.
	}
	if ep.socket != "" {
		// Each request gets its own connection. Otherwise, the transport sometimes opens a connection that it doesn't use: while it dials,
		// another connection becomes free and takes the request. Until the unused connection is closed, Incus 6.0.4 accepts no other
		// connection on its Unix socket, from any client. Incus 7.0.2 doesn't have this problem.
		// DisableKeepAlives would send "Connection: close". After a refusal, Incus then hangs up on a body that is still being written.
		transport.MaxIdleConnsPerHost = -1
		transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
			conn, err := dialer.DialContext(ctx, "unix", ep.socket)
			if err != nil {
				return nil, &notSentError{err}
			}
			return conn, nil
		}
		return transport, transport.CloseIdleConnections, nil
	}
	server, err := newAddresses(ep, cfg.Fallbacks)
	if err != nil {
		return nil, nil, err
	}
	roots, err := cfg.roots()
	if err != nil {
		return nil, nil, err
	}
	transport.DialTLSContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
		conn, err := server.dial(ctx, func(ctx context.Context, address string) (net.Conn, error) {
			secure := tlsConfig(pair, pin, address)
			secure.RootCAs = roots
			return dialTLS(ctx, dialer, network, address, secure)
		})
		if err != nil {
			return nil, &notSentError{err}
		}
		return conn, nil
	}
	return transport, transport.CloseIdleConnections, nil
}

// dialTLS connects and completes the TLS handshake, which fails if the server's certificate is wrong.
func dialTLS(ctx context.Context, dialer *net.Dialer, network, address string, cfg *tls.Config) (net.Conn, error) {
	conn, err := dialer.DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	secured := tls.Client(conn, cfg)
	if err := secured.HandshakeContext(ctx); err != nil {
		_ = conn.Close()
		return nil, fmt.Errorf("tls handshake with %s: %w", address, err)
	}
	return secured, nil
}
