package incustest

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// LostFileServer is the answer of Incus 7.0.2 to the removal of a disk from a running container, if its helper for files is just exiting.
const LostFileServer = `Failed to stop device "data": read unix @->/proc/self/fd/46/forkfile.sock: read: connection reset by peer`

// Request is a recorded request.
type Request struct {
	N      int // number of the request, counted from 1
	Method string
	Path   string // unescaped, without the query
	Query  url.Values
	Body   []byte // request body, if it is JSON
	At     time.Time
}

// Mutating reports whether the request changes something.
func (r Request) Mutating() bool { return r.Method != http.MethodGet && r.Method != http.MethodHead }

// Match selects requests.
type Match func(Request) bool

// Any matches all requests.
func Any(Request) bool { return true }

// Mutating matches requests that change something.
func Mutating(r Request) bool { return r.Mutating() }

// To matches requests by method (empty for all) and path, such as "PUT", "/1.0/instances/*/state". * matches one path
// segment. ** at the end matches any number of segments.
func To(method, path string) Match {
	want := strings.Split(path, "/")
	return func(r Request) bool {
		if method != "" && method != r.Method {
			return false
		}
		have := strings.Split(r.Path, "/")
		for i, part := range want {
			if part == "**" && i == len(want)-1 {
				return true
			}
			if i >= len(have) || (part != "*" && part != have[i]) {
				return false
			}
		}
		return len(have) == len(want)
	}
}

// script contains the recorded requests and the scripted faults.
type script struct {
	mu       sync.Mutex
	requests []Request
	faults   []*fault
	killed   bool
	inFlight int
	mostAt   int // maximum number of concurrent requests
}

type fault struct {
	match Match
	nth   int // affects only the nth matching request; 0 for all
	seen  int // number of matching requests so far
	do    effect
}

// effect describes how a fault changes the handling of a request.
type effect struct {
	answer         *failure      // returned instead of executing the request
	lose           bool          // not executed, no response
	loseAnswer     bool          // executed, no response
	kill           bool          // all later requests fail too
	slow           time.Duration // additional duration of the operation
	operationError string        // the operation fails
	forget         bool          // the server deletes the operation at once
	dropWebsocket  bool          // the output streams of the command break
	overtaken      bool          // the change of a forward is stored but not applied
	halfMade       bool          // the instance exists only in the database
	hold           chan struct{} // the request waits until this is closed
	meanwhile      func(context.Context) bool
}

type scriptedKey struct{}

// scriptedOf returns the scripted effect on a running request.
func scriptedOf(r *http.Request) effect {
	e, _ := r.Context().Value(scriptedKey{}).(effect)
	return e
}

func (s *Server) addFault(f *fault) {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	s.script.faults = append(s.script.faults, f)
}

// FailNth makes the server reject the nth matching request, counted from now, with the given status and message.
func (s *Server) FailNth(n int, match Match, status int, message string) {
	s.addFault(&fault{match: match, nth: n, do: effect{answer: fail(status, message)}})
}

// LoseNth breaks the connection of the nth matching request, without executing it.
func (s *Server) LoseNth(n int, match Match) {
	s.addFault(&fault{match: match, nth: n, do: effect{lose: true}})
}

// FailAfterNth executes the nth matching request and breaks the connection instead of sending a response.
func (s *Server) FailAfterNth(n int, match Match) {
	s.addFault(&fault{match: match, nth: n, do: effect{loseAnswer: true}})
}

// FailOperation makes the operation of the nth matching request fail with a message, without doing its work.
func (s *Server) FailOperation(n int, match Match, message string) {
	s.addFault(&fault{match: match, nth: n, do: effect{operationError: message}})
}

// ForgetNth makes the server complete the operation of the nth matching request and delete it before a client can wait
// for it. If n is 0, this affects all matching requests.
func (s *Server) ForgetNth(n int, match Match) {
	s.addFault(&fault{match: match, nth: n, do: effect{forget: true}})
}

// NotFoundOnce makes the server respond with 404 to the next request to a path.
func (s *Server) NotFoundOnce(path string) {
	s.addFault(&fault{match: To("", path), nth: 1, do: effect{answer: fail(http.StatusNotFound, "not found")}})
}

// Slow delays the operations of matching requests. They take effect at the end of the delay.
func (s *Server) Slow(match Match, d time.Duration) {
	s.addFault(&fault{match: match, do: effect{slow: d}})
}

// DropWebsocket breaks the output streams of the nth matching exec after the first byte, while the command runs. If
// match is nil, it matches every exec.
func (s *Server) DropWebsocket(n int, match Match) {
	if match == nil {
		match = To(http.MethodPost, "/1.0/instances/*/exec")
	}
	s.addFault(&fault{match: match, nth: n, do: effect{dropWebsocket: true}})
}

// Overtake makes the server store the nth matching change of a network forward without applying it. The change takes effect when any
// forward in the same network next changes. In Incus, this can happen after concurrent changes.
func (s *Server) Overtake(n int, match Match) {
	s.addFault(&fault{match: match, nth: n, do: effect{overtaken: true}})
}

// HalfMakeNth simulates a crash of the server during the nth matching creation of an instance. The client gets no
// response. The instance has the status Stopped but no root disk, so it can't be started or deleted.
func (s *Server) HalfMakeNth(n int, match Match) {
	s.addFault(&fault{match: match, nth: n, do: effect{loseAnswer: true, halfMade: true}})
}

// Hold makes matching requests wait until release is called.
func (s *Server) Hold(match Match) (release func()) {
	gate := make(chan struct{})
	s.addFault(&fault{match: match, do: effect{hold: gate}})
	return sync.OnceFunc(func() { close(gate) })
}

// Meanwhile calls the given function when the nth matching request arrives, before the server executes it. The function's
// context ends when the client disconnects. If the function returns false, the server breaks the connection instead of
// executing the request.
func (s *Server) Meanwhile(n int, match Match, do func(context.Context) bool) {
	s.addFault(&fault{match: match, nth: n, do: effect{meanwhile: do}})
}

// Kill makes the nth matching request and all later requests fail with a connection error, as if the client's process
// had been killed. If executed is true, the server still executes the nth request.
func (s *Server) Kill(n int, match Match, executed bool) {
	s.addFault(&fault{match: match, nth: n, do: effect{lose: !executed, loseAnswer: executed, kill: true}})
}

// Killed reports whether a Kill has taken effect.
func (s *Server) Killed() bool {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	return s.script.killed
}

// Revive removes all faults and accepts requests again after a Kill.
func (s *Server) Revive() {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	s.script.killed, s.script.faults = false, nil
}

// Requests returns all requests so far.
func (s *Server) Requests() []Request {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	return slices.Clone(s.script.requests)
}

// Count returns the number of matching requests so far.
func (s *Server) Count(match Match) int {
	n := 0
	for _, request := range s.Requests() {
		if match(request) {
			n++
		}
	}
	return n
}

// MostAtOnce returns the highest number of requests that ran at the same time, not counting long polls and websockets.
func (s *Server) MostAtOnce() int {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	return s.script.mostAt
}

// ResetRequests clears the list of requests. Faults keep their counters.
func (s *Server) ResetRequests() {
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	s.script.requests, s.script.mostAt = nil, 0
	s.listed.Store(0)
}

// maxRecorded limits the recorded size of a request's body.
const maxRecorded = 1 << 20

// record records a request and returns its scripted effect.
func (s *Server) record(r *http.Request) effect {
	request := Request{Method: r.Method, Path: r.URL.Path, Query: r.URL.Query(), At: time.Now()}
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/json") {
		request.Body, _ = io.ReadAll(io.LimitReader(r.Body, maxRecorded)) // if the read fails, the handler rejects the truncated JSON
		r.Body = io.NopCloser(bytes.NewReader(request.Body))
	}
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	request.N = len(s.script.requests) + 1
	s.script.requests = append(s.script.requests, request)
	if s.script.killed {
		return effect{lose: true}
	}
	var out effect
	for _, f := range s.script.faults {
		if !f.match(request) {
			continue
		}
		f.seen++
		if f.nth == 0 || f.seen == f.nth {
			out = out.with(f.do)
		}
	}
	s.script.killed = out.kill
	return out
}

// with combines two effects on a request.
func (e effect) with(other effect) effect {
	if other.answer != nil {
		e.answer = other.answer
	}
	if other.operationError != "" {
		e.operationError = other.operationError
	}
	if other.hold != nil {
		e.hold = other.hold
	}
	if other.meanwhile != nil {
		e.meanwhile = other.meanwhile
	}
	e.forget = e.forget || other.forget
	e.overtaken = e.overtaken || other.overtaken
	e.halfMade = e.halfMade || other.halfMade
	e.lose = e.lose || other.lose
	e.loseAnswer = e.loseAnswer || other.loseAnswer
	e.kill = e.kill || other.kill
	e.dropWebsocket = e.dropWebsocket || other.dropWebsocket
	e.slow += other.slow
	return e
}

// underWay counts a request as running until the caller calls the returned function.
func (s *Server) underWay(r *http.Request) func() {
	if strings.HasSuffix(r.URL.Path, "/wait") || strings.HasSuffix(r.URL.Path, "/websocket") {
		return func() {}
	}
	s.script.mu.Lock()
	defer s.script.mu.Unlock()
	s.script.inFlight++
	s.script.mostAt = max(s.script.mostAt, s.script.inFlight)
	return func() {
		s.script.mu.Lock()
		defer s.script.mu.Unlock()
		s.script.inFlight--
	}
}

// serveScripted executes a request with its scripted effect.
func (s *Server) serveScripted(w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
	e := s.record(r)
	defer s.underWay(r)()
	if e.hold != nil {
		select {
		case <-e.hold:
		case <-r.Context().Done():
		case <-s.stopped:
		}
	}
	switch {
	case e.lose, e.meanwhile != nil && !e.meanwhile(r.Context()):
		panic(http.ErrAbortHandler) // closes the connection without a response
	case e.answer != nil:
		e.answer.write(w)
		return
	}
	r = r.WithContext(context.WithValue(r.Context(), scriptedKey{}, e))
	if e.loseAnswer {
		next(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	}
	next(w, r)
}
