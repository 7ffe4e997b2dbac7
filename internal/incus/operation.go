package incus

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"
)

const (
	// pollFor is the server's timeout for a long poll. The server responds earlier if the operation ends.
	pollFor = 60 * time.Second
	// pollGrace is added to pollFor for the client's own timeout.
	pollGrace = 20 * time.Second
	// pollAtLeast is the minimum interval between the starts of two polls.
	pollAtLeast = time.Second
)

// Status codes of operations in the REST API.
const (
	operationSucceeded = 200
	operationFailed    = 400
	operationCancelled = 401
)

// operationState is an operation as the server returns it.
type operationState struct {
	ID         string          `json:"id"`
	Status     string          `json:"status"`
	StatusCode int             `json:"status_code"`
	Err        string          `json:"err"`
	Location   string          `json:"location"`
	Metadata   json.RawMessage `json:"metadata"`
}

func (s operationState) ended() bool { return s.StatusCode >= operationSucceeded }

type operation struct {
	client  *Client
	started call // the request that started it, for errors
	id      string

	mu    sync.Mutex
	state operationState // doesn't change after the operation has ended
}

// start sends a request that starts a background operation. If the server responds synchronously, the returned operation has already
// ended.
func (c *Client) start(ctx context.Context, k call) (*operation, error) {
	got, err := c.do(ctx, k)
	if err != nil {
		return nil, err
	}
	op := &operation{client: c, started: k}
	e, err := readEnvelope(got, k, c.location(k), &op.state)
	if err != nil {
		return nil, err
	}
	if e.Type != "async" {
		op.state = operationState{StatusCode: operationSucceeded}
		return op, nil
	}
	if err := c.needMetadata(k, e); err != nil {
		return nil, errors.Join(err, ErrOutcomeUnknown)
	}
	op.id = op.state.ID
	if op.id == "" {
		op.id = operationID(e.Operation)
	}
	if op.id == "" {
		return nil, &Error{Method: k.method, Path: withoutSecrets(c.location(k)), Message: "the server returned an operation without an ID", Err: ErrOutcomeUnknown}
	}
	return op, nil
}

// operationID extracts the ID from an operation's URL. The URL may have a query string if another cluster member runs the operation.
func operationID(operationURL string) string {
	u, err := url.Parse(operationURL)
	if err != nil {
		return ""
	}
	id := path.Base(u.Path)
	if id == "." || id == "/" {
		return ""
	}
	return id
}

// ID implements Operation. It returns "" if the server responded synchronously.
func (o *operation) ID() string { return o.id }

// Wait implements Operation.
func (o *operation) Wait(ctx context.Context) error {
	_, err := o.result(ctx)
	return err
}

// result waits for the operation to end and returns its final state. The state is cached, since the server deletes finished
// operations after a few seconds.
func (o *operation) result(ctx context.Context) (operationState, error) {
	defer o.client.invalidateAfterWrite(ctx, o.started)
	o.mu.Lock()
	state := o.state
	o.mu.Unlock()
	var cut time.Time // when a proxy began to return errors; zero if the server responds
	for silent := 0; !state.ended(); {
		if err := ctx.Err(); err != nil {
			return state, o.unknown(ctx, err)
		}
		began := time.Now()
		next, err := o.poll(ctx)
		if cutShort(err) {
			next, err = o.peek(ctx)
		}
		switch {
		case err == nil:
			state, silent, cut = next, 0, time.Time{}
			if !state.ended() {
				pauseUntil(ctx, began.Add(pollAtLeast))
			}
		case cutShort(err) && (cut.IsZero() || time.Since(cut) < o.client.link.retry.Elapsed):
			if cut.IsZero() {
				cut = time.Now()
			}
			pauseUntil(ctx, began.Add(pollAtLeast))
		case ctx.Err() == nil && errors.Is(err, context.DeadlineExceeded) && silent < 2:
			silent++ // the server didn't respond in time: poll again
		default:
			return state, o.unknown(ctx, err)
		}
	}
	o.mu.Lock()
	o.state = state
	o.mu.Unlock()
	return state, o.verdict(state)
}

// cutShort reports whether a proxy returned an error (502 to 504) instead of the server's response. The operation may
// still be running.
func cutShort(err error) bool {
	var failed *Error
	return errors.As(err, &failed) && failed.Status >= http.StatusBadGateway && failed.Status <= http.StatusGatewayTimeout
}

func pauseUntil(ctx context.Context, moment time.Time) {
	timer := time.NewTimer(time.Until(moment))
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// poll waits up to pollFor for the operation to end. The server reports a failed operation as HTTP 200 with the error in the body. A
// 404 in the body is the operation's own error and doesn't mean that the operation is gone.
func (o *operation) poll(ctx context.Context) (operationState, error) {
	ctx, cancel := context.WithTimeout(ctx, pollFor+pollGrace)
	defer cancel()
	k := call{
		method:   http.MethodGet,
		path:     apiPath("operations", o.id, "wait"),
		query:    url.Values{"timeout": {strconv.Itoa(int(pollFor / time.Second))}},
		longPoll: true,
	}
	got, err := o.client.do(ctx, k)
	if err != nil {
		return operationState{}, err
	}
	var state operationState
	e, err := readEnvelope(got, k, o.client.location(k), &state)
	if err != nil {
		return operationState{}, err
	}
	if e.Type != "error" {
		return state, o.client.needMetadata(k, e)
	}
	if strings.Contains(e.Error, context.DeadlineExceeded.Error()) {
		// "context deadline exceeded" can come from the poll or from the operation itself. Read the operation to find out.
		return o.peek(ctx)
	}
	return operationState{ID: o.id, StatusCode: operationFailed, Err: e.Error}, nil
}

// peek reads an operation without waiting.
func (o *operation) peek(ctx context.Context) (operationState, error) {
	var state operationState
	_, err := o.client.get(ctx, call{path: apiPath("operations", o.id)}, &state)
	return state, err
}

// verdict returns nil if the operation succeeded, and otherwise its error.
func (o *operation) verdict(state operationState) error {
	if state.StatusCode == operationSucceeded {
		return nil
	}
	fail := o.failure(state.Err)
	fail.Status = state.StatusCode
	fail.Kind, fail.Err = ErrOperation, kindOfText(state.Err)
	if state.StatusCode == operationCancelled {
		fail.Message = "the operation was canceled"
	} else if fail.Message == "" {
		fail.Message = "the operation failed without an error message"
	}
	return fail
}

// unknown returns the error for an interrupted wait. The outcome of the operation is unknown.
func (o *operation) unknown(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		fail := o.failure("stopped waiting for operation " + o.id + ": " + context.Cause(ctx).Error())
		fail.Err = errors.Join(ErrOutcomeUnknown, ctx.Err(), context.Cause(ctx))
		return fail
	}
	if errors.Is(err, ErrNotFound) {
		fail := o.failure(fmt.Sprintf("operation %s no longer exists, so its outcome is unknown", o.id))
		fail.Kind = ErrForgotten
		return fail
	}
	fail := o.failure(fmt.Sprintf("stopped waiting for operation %s: %v (outcome unknown)", o.id, err))
	fail.Kind, fail.Err = ErrOutcomeUnknown, err
	return fail
}

// failure returns an error with the method and path of the operation's original request.
func (o *operation) failure(message string) *Error {
	return &Error{Method: o.started.method, Path: withoutSecrets(o.client.location(o.started)), Message: message}
}
