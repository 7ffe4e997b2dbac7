package incus

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strings"
)

// A response may come not from Incus but from a proxy or an unrelated server. The client always treats such a response as an error:
// even a 404 or an empty list says nothing about the objects in Incus.

// envelope is the outer object of a response.
type envelope struct {
	Type      string `json:"type"`
	Operation string `json:"operation"`
	ErrorCode int    `json:"error_code"`
	Error     string `json:"error"`
	Metadata  any    `json:"metadata"`

	misfit error // why the metadata doesn't fit its type; only a caller that needs it minds
}

// readEnvelope parses a response in one pass. If out is a pointer, it gets the metadata. It returns an error if the request failed or the
// response is not from Incus.
func readEnvelope(got *answer, k call, location string, out any) (envelope, error) {
	e, parseErr := parse(got, out)
	fail := &Error{Method: k.method, Path: withoutSecrets(location), Status: got.code, Message: e.Error}
	failed := e.Type == "error" || got.code >= 400
	fromIncus := e.Type == "sync" || e.Type == "async"
	if failed {
		fromIncus = e.Type == "error" && e.Error != ""
	}
	switch {
	case parseErr != nil || !fromIncus:
		return e, foreign(fail, got, parseErr)
	case !failed:
		return e, nil
	}
	if e.ErrorCode >= 400 {
		fail.Status = e.ErrorCode
	}
	if k.longPoll && got.code == http.StatusOK {
		return e, nil // the operation failed, but the request for its result succeeded
	}
	fail.Kind = kindOf(fail.Status, fail.Message)
	if k.leader && strings.Contains(fail.Message, "context deadline exceeded") {
		fail.Kind = ErrNoQuorum // the server found no leader within 5 s
	}
	if k.target && strings.Contains(fail.Message, "Cluster member not found") {
		fail.Kind = ErrInvalid // not ErrNotFound: the cluster member is missing, but the object may exist
	}
	return e, fail
}

// parse counts null and missing metadata as a misfit, because both would otherwise pass as an empty list or object.
func parse(got *answer, out any) (e envelope, err error) {
	if out == nil {
		out = &struct{}{}
	}
	holder := reflect.New(reflect.TypeOf(out)) // points to nil until there is metadata
	e.Metadata = holder.Interface()
	err = json.Unmarshal(got.raw, &e)

	due := "an object"
	if reflect.TypeOf(out).Elem().Kind() == reflect.Slice {
		due = "a list"
	}
	wrong, isWrong := errors.AsType[*json.UnmarshalTypeError](err)
	switch {
	case isWrong && strings.HasPrefix(wrong.Field, "metadata."):
		e.misfit = fmt.Errorf("%w: %s", err, shown(got))
	case isWrong && wrong.Field == "metadata", err == nil && holder.Elem().IsNil():
		e.misfit = fmt.Errorf("expected %s, got %s", due, shown(got))
	case err != nil:
		return e, err
	default:
		reflect.ValueOf(out).Elem().Set(holder.Elem().Elem())
	}
	return e, nil
}

// foreign returns the error for a response that is not from Incus.
//
// Unless the status is 4xx, the error for a write wraps ErrOutcomeUnknown: Incus may have completed the write before the proxy lost
// the connection (502) or timed out (504). A write is not retried even after a 503, because some proxies (Envoy) also return 503 for a
// request that they have already forwarded.
func foreign(fail *Error, got *answer, parseErr error) error {
	change := fail.Method != http.MethodGet
	switch {
	case got.code == http.StatusUnauthorized, got.code == http.StatusForbidden:
		fail.Kind = ErrForbidden
	case got.code == http.StatusServiceUnavailable && !change:
		fail.Kind = ErrBusy
	}
	fail.Message, fail.Err = "the response is not from Incus but from a proxy or another server: "+shown(got), parseErr
	if change && (got.code < 400 || got.code >= 500) {
		fail.Message += " (outcome unknown)"
		fail.Err = errors.Join(ErrOutcomeUnknown, parseErr)
	}
	return fail
}

// shown returns the beginning of a response on one line, for error messages.
func shown(got *answer) string {
	const most = 80
	text := strings.Join(strings.Fields(strings.ToValidUTF8(string(got.raw[:min(len(got.raw), most)]), "?")), " ")
	if len(got.raw) > most {
		text += "…"
	}
	kind := got.header.Get("Content-Type")
	if kind == "" {
		kind = "no content type"
	}
	return fmt.Sprintf("HTTP %d, %s, %d bytes: %q", got.code, kind, len(got.raw), text)
}

// isStream reports whether a response is the content of a file. Incus uses this content type only for files.
func isStream(resp *http.Response) bool {
	return resp.StatusCode == http.StatusOK && strings.HasPrefix(resp.Header.Get("Content-Type"), "application/octet-stream")
}

// decode reads a response that must have metadata.
func (c *Client) decode(k call, got *answer, out any) error {
	e, err := readEnvelope(got, k, c.location(k), out)
	if err != nil {
		return err
	}
	return c.needMetadata(k, e)
}

func (c *Client) needMetadata(k call, e envelope) error {
	if e.misfit == nil {
		return nil
	}
	return &Error{Method: k.method, Path: withoutSecrets(c.location(k)), Message: "unexpected response: " + e.misfit.Error(), Err: e.misfit}
}
