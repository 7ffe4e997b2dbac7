package dockerapi

import (
	"encoding/json"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	maxHeader      = 16 << 10 // in bytes, with the filters
	maxConnections = 512
	// writeLimit ends an answer that its client doesn't read.
	writeLimit = 30 * time.Second
)

// connections bounds the requests and the streams. It closes the connection that has been quiet the longest, because a refusal would let one
// client lock the others out. A proxy that loses its stream connects again, and lists again.
type connections struct {
	guard sync.Mutex
	open  []net.Conn // by their last request
}

func (c *connections) note(conn net.Conn, state http.ConnState) {
	c.guard.Lock()
	defer c.guard.Unlock()
	c.open = slices.DeleteFunc(c.open, func(other net.Conn) bool { return other == conn })
	if state != http.StateClosed {
		c.open = append(c.open, conn)
	}

	if len(c.open) > maxConnections {
		_ = c.open[0].Close()
		c.open = slices.Delete(c.open, 0, 1)
	}
}

// stream writes JSON values as they come.
type stream struct{ http.ResponseWriter }

func newStream(w http.ResponseWriter) stream {
	w.Header().Set("Content-Type", "application/json")
	control := http.NewResponseController(w)
	_ = control.Flush() // the next write fails too
	_ = control.SetWriteDeadline(time.Time{})
	return stream{w}
}

// send reports false if the client is gone, or doesn't read.
func (s stream) send(value any) bool {
	control := http.NewResponseController(s.ResponseWriter)
	_ = control.SetWriteDeadline(time.Now().Add(writeLimit))
	sent := json.NewEncoder(s).Encode(value) == nil && control.Flush() == nil
	_ = control.SetWriteDeadline(time.Time{}) // the stream may end much later
	return sent
}
