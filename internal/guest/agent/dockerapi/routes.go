package dockerapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path"
	"regexp"
)

// The Docker whose answers these are. Beszel needs a version above 24.
const (
	dockerVersion = "28.0.0"
	apiVersion    = "1.48"
)

// refusal is an answer whose message Docker's clients print.
type refusal struct {
	status  int
	message string
}

func (r refusal) Error() string { return r.message }

var errForbidden = refusal{
	http.StatusForbidden,
	"this is the socket of homelabops, which only lists and describes containers. It can't change them, or show their logs, files and variables",
}

// route answers a request, or returns the error for its client.
type route func(w http.ResponseWriter, r *http.Request) error

func (answer route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := answer(w, r); err != nil {
		why := refusal{http.StatusServiceUnavailable, "Incus doesn't answer"} // its own words may tell more
		errors.As(err, &why)
		reply(w, why.status, map[string]string{"message": why.message})
	}
}

func reply(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // the client is gone
}

// fromPicture returns the route for an answer that needs nothing but the present picture.
func fromPicture[T any](a *Agent, answer func(*picture, *http.Request) (T, error)) route {
	return func(w http.ResponseWriter, r *http.Request) error {
		value, err := answer(a.picture.Load(), r)
		if err == nil {
			reply(w, http.StatusOK, value)
		}
		return err
	}
}

var versionPrefix = regexp.MustCompile(`^/v1\.\d+/`)

// handler has all that the socket answers.
func (a *Agent) handler() http.Handler {
	forbidden := route(func(http.ResponseWriter, *http.Request) error { return errForbidden })
	mux := http.NewServeMux()
	for pattern, answer := range map[string]route{
		"GET /_ping":                 ping,
		"GET /version":               fromPicture(a, (*picture).version),
		"GET /info":                  fromPicture(a, a.info),
		"GET /events":                a.streamEvents,
		"GET /containers/json":       fromPicture(a, (*picture).listContainers),
		"GET /containers/{id}/json":  fromPicture(a, (*picture).inspectContainer),
		"GET /containers/{id}/stats": a.streamStats,
		"GET /networks":              fromPicture(a, (*picture).listNetworks),
		"GET /networks/{id}":         fromPicture(a, (*picture).inspectNetwork),
		"GET /images/{path...}":      fromPicture(a, (*picture).inspectImage),
		"/":                          forbidden,
	} {
		mux.Handle(pattern, answer)
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", apiVersion)
		w.Header().Set("Ostype", "linux")
		w.Header().Set("Server", "Docker/"+dockerVersion+" (linux)")

		r.URL.Path = versionPrefix.ReplaceAllString(r.URL.Path, "/")
		r.URL.RawPath = ""
		if path.Clean(r.URL.Path) != r.URL.Path {
			forbidden.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func ping(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Cache-Control", "no-cache, no-store, must-revalidate")
	_, _ = io.WriteString(w, "OK") // the client is gone
	return nil
}
