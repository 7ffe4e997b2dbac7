//go:build lab

package haproxy

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
)

// databaseCluster simulates a PostgreSQL cluster with Patroni. Port 8008 of each replica returns its role after a short
// delay. Port 5432 writes the role to each connection and closes it.
type databaseCluster struct {
	upstream renderer.Upstream

	mu         sync.Mutex
	primary    int  // -1 for none
	stopping   int  // replica whose database doesn't respond; -1 for none
	recovering bool // the primary holds the leader key, but its database is still in recovery
}

func startDatabases(t *testing.T, l *lab.Lab, replicas int) *databaseCluster {
	t.Helper()
	c := &databaseCluster{upstream: renderer.Upstream{App: "pg", Type: "postgres"}, stopping: -1}
	for n := range replicas {
		address := l.ForwardAddress(t)
		c.upstream.Replicas = append(c.upstream.Replicas, renderer.UpstreamReplica{Replica: strconv.Itoa(n), Instance: "pg-" + strconv.Itoa(n) + "-g0", Address: address})
		listen := func(port string) net.Listener {
			listener, err := net.Listen("tcp", net.JoinHostPort(address, port))
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = listener.Close() })
			return listener
		}
		rest, database := listen("8008"), listen("5432")
		go func() { _ = http.Serve(rest, c.roles(n)) }()
		go c.accept(database, n)
	}
	return c
}

// role returns the role that a replica's database reports.
func (c *databaseCluster) role(n int) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case n == c.stopping:
		return ""
	case n == c.primary && !c.recovering:
		return "primary"
	}
	return "replica"
}

func (c *databaseCluster) leads(n int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return n == c.primary
}

// roles responds like Patroni's REST API: 200 if the replica has the role in the path, otherwise 503. The body contains the
// role that the database reports.
func (c *databaseCluster) roles(n int) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(100 * time.Millisecond) // Patroni queries its database first
		if role := map[bool]string{true: "/primary", false: "/replica"}[c.leads(n)]; role != r.URL.Path || c.role(n) == "" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_, _ = fmt.Fprintf(w, `{"state": "running", "role": %q, "server_version": 150018}`, c.role(n))
	})
}

func (c *databaseCluster) accept(listener net.Listener, n int) {
	for {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		_, _ = io.WriteString(conn, c.role(n))
		_ = conn.Close()
	}
}

// switchTo simulates a switchover: the old primary stops, the new one gets the leader key, its database accepts writes,
// and the old primary returns as a standby.
func (c *databaseCluster) switchTo(n int) {
	const step = 2 * time.Second // roughly how long Patroni takes for each step
	set := func(primary, stopping int, recovering bool) {
		c.mu.Lock()
		c.primary, c.stopping, c.recovering = primary, stopping, recovering
		c.mu.Unlock()
		time.Sleep(step)
	}
	old := c.primary
	set(-1, old, false)
	set(n, old, true)
	set(n, old, false)
	set(n, -1, false)
}

// sessions runs several workers that repeatedly connect to one port, and counts the responses they get.
type sessions struct {
	stop chan struct{}
	done sync.WaitGroup

	mu      sync.Mutex
	answers map[string]int // "primary", "replica", or "" for a failed connection
	slowest time.Duration  // longest wait for a response
}

func startSessions(address string, workers int) *sessions {
	s := &sessions{stop: make(chan struct{}), answers: map[string]int{}}
	for range workers {
		s.done.Go(func() {
			for {
				begin := time.Now()
				answer := ask(address)
				s.count(answer, time.Since(begin))
				select {
				case <-s.stop:
					return
				case <-time.After(5 * time.Millisecond):
				}
			}
		})
	}
	return s
}

func (s *sessions) count(answer string, took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.answers[answer]++
	if answer != "" {
		s.slowest = max(s.slowest, took)
	}
}

func ask(address string) string {
	conn, err := net.DialTimeout("tcp", address, 5*time.Second)
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close() }()
	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	answer, _ := io.ReadAll(conn)
	return string(answer)
}

// await waits up to a minute until the workers have received an answer n times.
func (s *sessions) await(answer string, n int) {
	for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		s.mu.Lock()
		got := s.answers[answer]
		s.mu.Unlock()
		if got >= n {
			return
		}
	}
}

func (s *sessions) end() (answers map[string]int, slowest time.Duration) {
	close(s.stop)
	s.done.Wait()
	return s.answers, s.slowest
}
