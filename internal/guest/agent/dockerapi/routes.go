package dockerapi

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"path"
	"regexp"
)

// This file maps the paths of the Docker API to their handlers. Every request that is not listed in handler is rejected with 403.

// The Docker version that the agent claims to be. Beszel, a monitoring tool, requires a version above 24.
const (
	dockerVersion = "28.0.0"
	apiVersion    = "1.48"
)

// httpError is an error response. Docker clients print its message.
type httpError struct {
	status  int
	message string
}

func (e httpError) Error() string { return e.message }

var errForbidden = httpError{
	http.StatusForbidden,
	"this is the socket of homelabops, which only lists and describes containers. It can't change them, or show their logs, files and variables",
}

// route is an HTTP handler that may return an error instead of writing a response.
type route func(w http.ResponseWriter, r *http.Request) error

func (handle route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := handle(w, r); err != nil {
		// Any error other than an httpError comes from Incus. Its text is not passed on, because it may reveal more than a client should know.
		response := httpError{http.StatusServiceUnavailable, "Incus doesn't answer"}
		errors.As(err, &response)
		reply(w, response.status, map[string]string{"message": response.message})
	}
}

func reply(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // fails only if the client has disconnected
}

// fromContainerList returns a route that computes its JSON response from the current container list alone.
func fromContainerList[T any](a *Agent, respond func(*containerList, *http.Request) (T, error)) route {
	return func(w http.ResponseWriter, r *http.Request) error {
		value, err := respond(a.containers.Load(), r)
		if err == nil {
			reply(w, http.StatusOK, value)
		}
		return err
	}
}

// versionPrefix matches the optional API version at the start of a path. All versions get the same responses.
var versionPrefix = regexp.MustCompile(`^/v1\.\d+/`)

// handler returns the handler for all requests to the socket.
func (a *Agent) handler() http.Handler {
	forbidden := route(func(http.ResponseWriter, *http.Request) error { return errForbidden })
	mux := http.NewServeMux()
	for pattern, handle := range map[string]route{
		"GET /_ping":                 ping,
		"GET /version":               fromContainerList(a, (*containerList).version),
		"GET /info":                  fromContainerList(a, a.info),
		"GET /events":                a.streamEvents,
		"GET /containers/json":       fromContainerList(a, (*containerList).listContainers),
		"GET /containers/{id}/json":  fromContainerList(a, (*containerList).inspectContainer),
		"GET /containers/{id}/stats": a.streamStats,
		"GET /networks":              fromContainerList(a, (*containerList).listNetworks),
		"GET /networks/{id}":         fromContainerList(a, (*containerList).inspectNetwork),
		"GET /images/{path...}":      fromContainerList(a, (*containerList).inspectImage),
		"/":                          forbidden,
	} {
		mux.Handle(pattern, handle)
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", apiVersion)
		w.Header().Set("Ostype", "linux")
		w.Header().Set("Server", "Docker/"+dockerVersion+" (linux)")

		r.URL.Path = versionPrefix.ReplaceAllString(r.URL.Path, "/")
		r.URL.RawPath = ""
		if path.Clean(r.URL.Path) != r.URL.Path { // the path has "..", "//" or the like
			forbidden.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func ping(w http.ResponseWriter, _ *http.Request) error {
	w.Header().Set("Cache-Control", "no-cache, no-store, must-revalidate")
	_, _ = io.WriteString(w, "OK") // fails only if the client has disconnected
	return nil
}
