package dockerapi

import (
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

// This file limits the resources that a slow or misbehaving client of the socket can tie up.

const (
	maxHeaderBytes = 16 << 10 // includes the URL, and so the filters
	maxConnections = 512
	// writeTimeout aborts a response that the client doesn't read.
	writeTimeout = 30 * time.Second
)

// connectionLimiter keeps the number of open connections at or below maxConnections. At the limit, it closes the connection whose last request is
// oldest, because rejecting new connections would let one client lock out all others. A proxy that loses its event stream reconnects and lists the
// containers again.
type connectionLimiter struct {
	mu   sync.Mutex
	open []net.Conn // ordered by their last state change, oldest first
}

// track is the hook for http.Server.ConnState.
func (c *connectionLimiter) track(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open = slices.DeleteFunc(c.open, func(other net.Conn) bool { return other == conn })
	if state != http.StateClosed {
		c.open = append(c.open, conn)
	}

	if len(c.open) > maxConnections {
		_ = c.open[0].Close()
		c.open = slices.Delete(c.open, 0, 1)
	}
}

// stream is a long-lived response that consists of a sequence of JSON values.
type stream struct{ http.ResponseWriter }

// newStream sends the response headers, and lifts the server's write timeout.
func newStream(w http.ResponseWriter) stream {
	w.Header().Set("Content-Type", "application/json")
	control := http.NewResponseController(w)
	_ = control.Flush() // if this fails, so does the next send
	_ = control.SetWriteDeadline(time.Time{})
	return stream{w}
}

// send writes one value. It returns false if the client has disconnected or has stopped reading.
func (s stream) send(value any) bool {
	control := http.NewResponseController(s.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout))
	sent := json.NewEncoder(s).Encode(value) == nil && control.Flush() == nil
	_ = control.SetWriteDeadline(time.Time{}) // the stream may be idle for a long time
	return sent
}
