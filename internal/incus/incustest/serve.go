package incustest

import (
	"context"
	"crypto/tls"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// serving is the server's in-process listener.
type serving struct {
	once      sync.Once
	close     sync.Once
	conns     chan net.Conn
	transport *http.Transport
	http      *http.Server
}

// Client returns a client that connects in-process, without a network, so it works in testing/synctest. The server is
// closed at the end of the test.
func (s *Server) Client(t testing.TB, change ...func(*incus.Config)) *incus.Client {
	t.Helper()
	cfg := incus.Config{Transport: s.Transport(), UserAgent: "incustest"}
	for _, one := range change {
		one(&cfg)
	}
	client, err := incus.New(cfg)
	if err != nil {
		t.Fatalf("connect to the in-memory server: %v", err)
	}
	t.Cleanup(s.Close)
	return client
}

// Transport returns an in-process transport. No connection is used twice, since net/http would repeat requests
// that fail on a reused connection.
func (s *Server) Transport() http.RoundTripper {
	s.serving.once.Do(func() {
		s.serving.conns = make(chan net.Conn)
		s.serving.transport = &http.Transport{DisableKeepAlives: true, DialContext: s.dial}
		s.serving.http = &http.Server{Handler: s, ErrorLog: log.New(io.Discard, "", 0)}
		s.spawn(func() { _ = s.serving.http.Serve(pipeListener{s}) })
	})
	return directTransport{s.serving.transport, s}
}

// Close stops the server: it breaks open connections, makes slow operations fail and waits for all goroutines.
func (s *Server) Close() {
	s.serving.close.Do(func() {
		s.spawning.Lock()
		close(s.stopped)
		s.spawning.Unlock()
		if s.serving.http != nil {
			_ = s.serving.http.Close()
			s.serving.transport.CloseIdleConnections()
		}
		s.work.Wait()
	})
}

// Discard is Close, and frees the files and the requests. Go's testing package keeps the cleanups of all parallel tests until the last one ends.
func (s *Server) Discard() {
	s.Close()
	s.ResetRequests()

	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.instances)
	clear(s.operations)
	s.volumes = nil
}

// spawn starts a goroutine that Close waits for. A request that is still under way at Close must not add to the group that Close is waiting for.
func (s *Server) spawn(do func()) {
	s.spawning.Lock()
	defer s.spawning.Unlock()
	select {
	case <-s.stopped:
		go do()
	default:
		s.work.Go(do)
	}
}

// dial passes one end of a pipe to the server.
func (s *Server) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	near, far := net.Pipe()
	select {
	case s.serving.conns <- far:
		return near, nil
	case <-s.stopped:
		return nil, &net.OpError{Op: "dial", Net: "pipe", Err: errors.New("connection refused: the server is closed")}
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// pipeListener accepts the connections of dial.
type pipeListener struct{ s *Server }

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.s.serving.conns:
		return conn, nil
	case <-l.s.stopped:
		return nil, net.ErrClosed
	}
}

func (l pipeListener) Close() error   { return nil }
func (l pipeListener) Addr() net.Addr { return pipeAddr{} }

type pipeAddr struct{}

func (pipeAddr) Network() string { return "pipe" }
func (pipeAddr) String() string  { return "incustest" }

// ServeUnix makes the server listen on a Unix socket, for clients in other processes. It returns the socket's URL.
func (s *Server) ServeUnix(t testing.TB) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "unix.socket")
	listener, err := net.Listen("unix", path)
	if err != nil {
		t.Fatalf("listen on %s: %v", path, err)
	}
	served := httptest.NewUnstartedServer(s)
	_ = served.Listener.Close()
	served.Listener = listener
	served.Config.ErrorLog = log.New(io.Discard, "", 0)
	served.Config.SetKeepAlivesEnabled(false) // see Transport
	served.Start()
	t.Cleanup(func() { s.Close(); served.CloseClientConnections(); served.Close() })
	return "unix://" + path
}

// ServeTLS makes the server listen on a loopback port with TLS. It returns the server's URL and PEM certificate. The
// server accepts any client certificate.
func (s *Server) ServeTLS(t testing.TB) (address, certificate string) {
	t.Helper()
	served := httptest.NewUnstartedServer(s)
	served.Config.ErrorLog = log.New(io.Discard, "", 0)
	served.TLS = &tls.Config{ClientAuth: tls.RequestClientCert, MinVersion: tls.VersionTLS13}
	served.Config.SetKeepAlivesEnabled(false) // see Transport
	served.StartTLS()
	t.Cleanup(func() { s.Close(); served.CloseClientConnections(); served.Close() })
	return served.URL, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: served.Certificate().Raw}))
}
