package incustest

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
)

type handler func(*http.Request) (reply, error)

// reply is an HTTP response.
type reply interface{ write(w http.ResponseWriter) }

// answering converts a handler to an http.Handler.
func (s *Server) answering(handle handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		out, err := handle(r)
		if err != nil {
			out = asFailure(err)
		}
		if all, isList := out.(listing); isList {
			s.listed.Add(int64(all.objects))
		}
		out.write(w)
	})
}

// envelope is the outer JSON object of a response. Metadata contains the result.
type envelope struct {
	Type       string `json:"type"`
	Status     string `json:"status"`
	StatusCode int    `json:"status_code"`
	Operation  string `json:"operation"`
	ErrorCode  int    `json:"error_code"`
	Error      string `json:"error"`
	Metadata   any    `json:"metadata"`
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(code)
	writeBody(w, body)
}

// writeBody writes the body of a response after its status.
func writeBody(w http.ResponseWriter, body any) {
	_ = json.NewEncoder(w).Encode(body) // ignore errors of a disconnected client
}

// failure is an error response.
type failure struct {
	code int
	text string
}

func fail(code int, text string) *failure { return &failure{code: code, text: text} }

// refuse returns an error for a failed validation. Like in Incus, its status is 500.
func refuse(format string, values ...any) error {
	return fail(http.StatusInternalServerError, fmt.Sprintf(format, values...))
}

// Error implements error.
func (f *failure) Error() string { return f.text }

func (f *failure) write(w http.ResponseWriter) {
	writeJSON(w, f.code, envelope{Type: "error", ErrorCode: f.code, Error: f.text})
}

func (f *failure) writeBody(w http.ResponseWriter) {
	writeBody(w, envelope{Type: "error", ErrorCode: f.code, Error: f.text})
}

// asFailure converts any error to an error response. Like in Incus, errors without a status get status 500.
func asFailure(err error) *failure {
	var f *failure
	if errors.As(err, &f) {
		return f
	}
	return fail(http.StatusInternalServerError, err.Error())
}

// synced is a response with a result.
type synced struct {
	code     int
	metadata any
	etag     string
	location string
}

func (a synced) write(w http.ResponseWriter) {
	if a.etag != "" {
		w.Header().Set("ETag", `"`+a.etag+`"`)
	}
	if a.location != "" {
		w.Header().Set("Location", a.location)
	}
	writeJSON(w, a.code, envelope{Type: "sync", Status: "Success", StatusCode: http.StatusOK, Metadata: a.metadata})
}

func object(metadata any) reply { return synced{code: http.StatusOK, metadata: metadata} }

func objectWithETag(metadata any, etag string) reply {
	return synced{code: http.StatusOK, metadata: metadata, etag: etag}
}

func empty() reply { return synced{code: http.StatusOK, metadata: struct{}{}} }

func created(location string) reply { return synced{code: http.StatusCreated, location: location} }

// list returns the objects of a collection, or only their URLs if the request doesn't set the parameter recursion.
func list[T any](r *http.Request, objects []T, url func(T) string) reply {
	if depth := r.URL.Query().Get("recursion"); depth != "" && depth != "0" {
		return listing{object(append([]T{}, objects...)), len(objects)}
	}
	urls := []string{}
	for _, one := range objects {
		urls = append(urls, url(one))
	}
	return listing{object(urls), len(urls)}
}

// listing is the reply of list.
type listing struct {
	reply
	objects int
}

// Listed returns how many objects or names all lists have had since ResetRequests.
func (s *Server) Listed() int { return int(s.listed.Load()) }

// etagOf returns an ETag: a hash of the given fields.
func etagOf(parts ...any) string {
	encoded, err := json.Marshal(parts)
	if err != nil {
		panic(err) // strings and maps of strings always encode
	}
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:])
}

// matches returns an error if the request has an If-Match header with a different ETag.
func matches(r *http.Request, etag string) error {
	want := strings.Trim(r.Header.Get("If-Match"), `"`)
	if want == "" || want == etag {
		return nil
	}
	return fail(http.StatusPreconditionFailed, "ETag doesn't match: "+etag+" vs "+want)
}

// read decodes the JSON body of a request.
func read(r *http.Request, out any) error {
	if err := json.NewDecoder(r.Body).Decode(out); err != nil {
		return fail(http.StatusBadRequest, err.Error())
	}
	return nil
}
