// Package faultproxy is a proxy between a client and a real Incus server. It injects faults, so that tests can check
// how the client handles them.
package faultproxy

import (
	"context"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// Fault handles a request. It calls next to forward the request to the server.
type Fault func(w http.ResponseWriter, r *http.Request, next http.Handler)

// Proxy listens on a Unix socket and forwards requests to the socket of an Incus server.
type Proxy struct {
	socket string
	target atomic.Pointer[string]
	fault  atomic.Pointer[Fault]
}

// Start starts a proxy to the Incus server at the target socket. The proxy stops after the test.
func Start(t testing.TB, target string) *Proxy {
	t.Helper()
	dir, err := os.MkdirTemp("", "proxy") // t.TempDir may be too long for a socket path
	if err != nil {
		t.Fatal(err)
	}
	p := &Proxy{socket: filepath.Join(dir, "unix.socket")}
	p.SetTarget(target)
	p.Set(nil)
	listener, err := net.Listen("unix", p.socket)
	if err != nil {
		t.Fatal(err)
	}
	// An idle connection would block Incus 6.0.4, see newTransport in package incus.
	transport := &http.Transport{MaxIdleConnsPerHost: -1, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", *p.target.Load())
	}}
	through := &httputil.ReverseProxy{
		Rewrite:       func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "incus"}) },
		Transport:     transport,
		FlushInterval: -1,
		// If the server is unreachable, close the connection. The default is status 502, which a client connected directly to Incus
		// would never see.
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		(*p.fault.Load())(w, r, through)
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() {
		_ = server.Close()
		_ = os.RemoveAll(dir)
	})
	return p
}

// Socket returns the path that clients connect to.
func (p *Proxy) Socket() string { return p.socket }

// SetTarget sets the Incus socket that new connections are forwarded to.
func (p *Proxy) SetTarget(target string) { p.target.Store(&target) }

// Set applies a fault to new requests. If fault is nil, requests are forwarded unchanged.
func (p *Proxy) Set(fault Fault) {
	if fault == nil {
		fault = func(w http.ResponseWriter, r *http.Request, next http.Handler) { next.ServeHTTP(w, r) }
	}
	p.fault.Store(&fault)
}
