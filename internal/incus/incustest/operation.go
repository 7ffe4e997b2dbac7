package incustest

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// forgottenAfter is the time from the end of an operation until the server deletes it.
const forgottenAfter = 5 * time.Second

// operation is a background operation. The server's lock guards all fields except done.
type operation struct {
	id          string
	class       string
	description string
	createdAt   time.Time
	endedAt     time.Time
	resources   map[string][]string
	metadata    any
	failed      *failure
	done        chan struct{} // closed when the operation ends
	exec        *execution
	offered     *volume // volume that another member can copy, see offerVolume
}

// operationView is an operation as the API returns it.
type operationView struct {
	ID          string              `json:"id"`
	Class       string              `json:"class"`
	Description string              `json:"description"`
	CreatedAt   time.Time           `json:"created_at"`
	UpdatedAt   time.Time           `json:"updated_at"`
	Status      string              `json:"status"`
	StatusCode  int                 `json:"status_code"`
	Resources   map[string][]string `json:"resources"`
	Metadata    any                 `json:"metadata"`
	MayCancel   bool                `json:"may_cancel"`
	Err         string              `json:"err"`
	Location    string              `json:"location"`
}

// view returns the operation as the API shows it. The caller holds the lock.
func (o *operation) view() operationView {
	view := operationView{
		ID: o.id, Class: o.class, Description: o.description, CreatedAt: o.createdAt, UpdatedAt: o.createdAt,
		Status: "Running", StatusCode: 103, Resources: o.resources, Metadata: o.metadata, Location: "none",
	}
	select {
	case <-o.done:
		view.UpdatedAt = o.endedAt
		view.Status, view.StatusCode = "Success", 200
		if o.failed != nil {
			view.Status, view.StatusCode, view.Err = "Failure", 400, o.failed.text
		}
	default:
	}
	return view
}

// begun is the response for a started operation.
type begun struct{ view operationView }

func (b begun) write(w http.ResponseWriter) {
	url := "/1.0/operations/" + b.view.ID
	w.Header().Set("Location", url)
	writeJSON(w, http.StatusAccepted, envelope{Type: "async", Status: "Operation created", StatusCode: 100, Operation: url, Metadata: b.view})
}

// newID returns a UUID.
func newID() string {
	var raw [16]byte
	_, _ = rand.Read(raw[:]) // never fails
	text := hex.EncodeToString(raw[:])
	return fmt.Sprintf("%s-%s-4%s-a%s-%s", text[:8], text[8:12], text[13:16], text[17:20], text[20:])
}

// newOperation registers an operation. The caller holds the lock.
func (s *Server) newOperation(class, description string, resources ...string) *operation {
	op := &operation{
		id: newID(), class: class, description: description, createdAt: time.Now(), done: make(chan struct{}),
		resources: map[string][]string{},
	}
	if len(resources) > 0 {
		op.resources["instances"] = resources
	}
	s.operations[op.id] = op
	return op
}

func (s *Server) end(op *operation, metadata any, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if metadata != nil {
		op.metadata = metadata
	}
	if err != nil {
		op.failed = asFailure(err)
	}
	op.endedAt = time.Now()
	close(op.done)
}

// run starts an operation that calls work. To make tests deterministic, it sends the response only after the
// operation has ended, unless a test delays the operation with Slow.
func (s *Server) run(r *http.Request, description, resource string, work func() (any, error)) reply {
	scripted := scriptedOf(r)
	s.mu.Lock()
	op := s.newOperation("task", description, resource)
	view := op.view()
	s.mu.Unlock()

	carryOut := func() {
		if scripted.operationError != "" {
			s.end(op, nil, fail(http.StatusInternalServerError, scripted.operationError))
			return
		}
		metadata, err := work()
		s.end(op, metadata, err)
	}
	if scripted.forget {
		defer s.forget(op.id)
	}
	if scripted.slow == 0 {
		carryOut()
		return begun{view}
	}
	s.spawn(func() {
		timer := time.NewTimer(scripted.slow)
		defer timer.Stop()
		select {
		case <-timer.C:
			carryOut()
		case <-s.stopped:
			s.end(op, nil, fail(http.StatusInternalServerError, "Daemon is shutting down"))
		}
	})
	return begun{view}
}

func (s *Server) forget(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.operations, id)
}

// findOperation returns an operation. The caller holds the lock.
func (s *Server) findOperation(id string) (*operation, error) {
	op := s.operations[id]
	if op != nil && !op.endedAt.IsZero() && time.Since(op.endedAt) > forgottenAfter {
		delete(s.operations, id)
		op = nil
	}
	if op == nil {
		return nil, fail(http.StatusNotFound, "Operation not found")
	}
	return op, nil
}

// listOperations lists operations by status, including those that have just ended.
func (s *Server) listOperations(*http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	byStatus := map[string][]operationView{}
	for id := range s.operations {
		if op, err := s.findOperation(id); err == nil {
			view := op.view()
			byStatus[strings.ToLower(view.Status)] = append(byStatus[strings.ToLower(view.Status)], view)
		}
	}
	return object(byStatus), nil
}

func (s *Server) getOperation(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	op, err := s.findOperation(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	return object(op.view()), nil
}

// waitOperation handles a long poll. Like Incus, it sends status 200 at once and reports errors and timeouts in the
// body.
func (s *Server) waitOperation(r *http.Request) (reply, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	op, err := s.findOperation(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	seconds, err := strconv.Atoi(r.URL.Query().Get("timeout"))
	if err != nil {
		seconds = -1
	}
	return longPoll{server: s, op: op, seconds: seconds, ctx: r.Context()}, nil
}

type longPoll struct {
	server  *Server
	op      *operation
	seconds int
	ctx     context.Context
}

func (p longPoll) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush()
	var timeUp <-chan time.Time
	if p.seconds >= 0 {
		timer := time.NewTimer(time.Duration(p.seconds) * time.Second)
		defer timer.Stop()
		timeUp = timer.C
	}
	select {
	case <-p.op.done:
	case <-timeUp:
		fail(http.StatusInternalServerError, context.DeadlineExceeded.Error()).writeBody(w)
		return
	case <-p.ctx.Done():
		return
	case <-p.server.stopped:
		return
	}
	p.server.mu.Lock()
	view, failed := p.op.view(), p.op.failed
	p.server.mu.Unlock()
	if failed != nil {
		failed.writeBody(w)
		return
	}
	writeBody(w, envelope{Type: "sync", Status: "Success", StatusCode: http.StatusOK, Metadata: view})
}

// ForgetOperations deletes all operations, like a restart of the server.
func (s *Server) ForgetOperations() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.operations)
}
