package incustest

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
)

// ErrKilled is the error of every request after Server.Kill. It looks like an unknown host name, so that the client doesn't retry.
var ErrKilled error = &net.DNSError{Err: "the process is killed", Name: "incus", IsNotFound: true}

// directTransport calls the server's handler directly, because a connection costs more CPU time than the handler itself. Requests that upgrade the
// protocol, such as WebSockets and SFTP, still use a connection.
type directTransport struct {
	*http.Transport
	s *Server
}

// RoundTrip implements http.RoundTripper.
func (d directTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if d.s.Killed() {
		return nil, ErrKilled
	}
	if r.Header.Get("Upgrade") != "" || r.Context().Err() != nil || d.s.isClosed() {
		return d.Transport.RoundTrip(r)
	}

	ctx, disconnect := context.WithCancel(context.Background()) // a server sees neither the deadline nor the values of its client
	defer disconnect()
	received := r.Clone(ctx)
	if received.Body == nil {
		received.Body = http.NoBody
	}

	answer := make(chan *http.Response, 1)
	go func() { answer <- d.s.respond(received) }() //nolint:bodyclose // the client closes it
	select {
	case response := <-answer:
		if response == nil {
			return nil, io.EOF
		}
		response.Request = r
		return response, nil
	case <-d.s.stopped:
		return nil, io.EOF
	case <-r.Context().Done():
		return nil, context.Cause(r.Context())
	}
}

// respond returns the response to a request, or nil if the server breaks the connection.
func (s *Server) respond(r *http.Request) *http.Response {
	defer func() {
		if cause := recover(); cause != nil && cause != any(http.ErrAbortHandler) {
			panic(cause)
		}
	}()
	recorder := httptest.NewRecorder()
	s.ServeHTTP(recorder, r)
	return recorder.Result()
}

func (s *Server) isClosed() bool {
	select {
	case <-s.stopped:
		return true
	default:
		return false
	}
}
