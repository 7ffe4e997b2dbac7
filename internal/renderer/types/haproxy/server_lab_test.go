//go:build lab

package haproxy

import (
	"context"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// server simulates a replica of an upstream. It is a web server in the test process, on an address that the lab's
// instances can reach.
type server struct {
	replica renderer.UpstreamReplica
	http    *http.Server
	open    atomic.Int64 // connections
}

// serve starts a server that returns its name.
func serve(t *testing.T, name, address, port string) *server {
	t.Helper()
	s := &server{replica: renderer.UpstreamReplica{Replica: name, Instance: "up-" + name + "-g0", Address: address}}
	s.http = &http.Server{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, name) }),
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateNew:
				s.open.Add(1)
			case http.StateClosed:
				s.open.Add(-1)
			}
		},
	}
	listener, err := net.Listen("tcp", net.JoinHostPort(address, port))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = s.http.Serve(listener) }()
	t.Cleanup(func() { _ = s.http.Close() })
	return s
}

// drainTime is the maximum time for open connections to end, like rollout.drain_timeout.
const drainTime = 10 * time.Second

// drained waits until no connection is open, but at most for drainTime, as the engine does before it stops an instance.
// It returns the number of open connections.
func (s *server) drained() int64 {
	for end := time.Now().Add(drainTime); time.Now().Before(end) && s.open.Load() > 0; {
		time.Sleep(50 * time.Millisecond)
	}
	return s.open.Load()
}

// stop shuts the server down after it has finished open requests.
func (s *server) stop(t *testing.T) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	if err := s.http.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}

func upstream(servers ...*server) renderer.Upstream {
	u := renderer.Upstream{App: "up"}
	for _, s := range servers {
		u.Replicas = append(u.Replicas, s.replica)
	}
	return u
}
