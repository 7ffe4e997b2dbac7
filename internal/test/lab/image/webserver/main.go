//go:build linux

// Command webserver is a web server for tests. It listens on port 8080, shuts down gracefully, and can be broken in
// several ways.
//
//	/           the version
//	/healthz    ok
//	/identity   the HOMELABOPS_* environment variables, sorted
//	/slow?for=  the version after a delay, for tests with open requests
//
// It imports only the standard library, because it is compiled outside of the module.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// Behaviours of a release.
const (
	good = "good" // returns status 200
	bad  = "bad"  // returns status 500 for all requests
	dead = "dead" // doesn't listen
	late = "late" // returns status 200 until lateAfter, then 500
)

// lateAfter is how long a server with the behaviour "late" works before it fails. In tests, it fails after the health gate
// but before settle_time ends.
const lateAfter = 6 * time.Second

// exitDelay is the time for which the process keeps running after it has closed its connections. When it exits, the
// container and its network are removed. Responses that the kernel has not sent by then are lost.
const exitDelay = 300 * time.Millisecond

func main() {
	version := flag.String("version", "", "version to return at /")
	behaviour := flag.String("behaviour", good, "good, bad, dead or late")
	listen := flag.String("listen", ":8080", "address to listen on")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGPWR)
	defer stop()
	if *behaviour == dead {
		<-ctx.Done()
		return
	}
	if err := serve(ctx, *listen, handler(*version, *behaviour, time.Now())); err != nil {
		log.Fatal(err)
	}
}

// serve handles requests until the context ends, then completes open requests.
func serve(ctx context.Context, address string, handler http.Handler) error {
	server := &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	bounded, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := server.Shutdown(bounded); err != nil && !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	time.Sleep(exitDelay)
	return nil
}

func handler(version, behaviour string, started time.Time) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("/identity", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, identity(os.Environ())) })
	mux.HandleFunc("/slow", func(w http.ResponseWriter, r *http.Request) {
		wait, err := time.ParseDuration(r.URL.Query().Get("for"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		select {
		case <-time.After(wait):
			fmt.Fprintln(w, version)
		case <-r.Context().Done():
		}
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, version) })
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if behaviour == bad || (behaviour == late && time.Since(started) > lateAfter) {
			http.Error(w, version+" is broken", http.StatusInternalServerError)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

// identity returns the variables that identify this instance, one per line.
func identity(environment []string) string {
	var text strings.Builder
	for _, variable := range slices.Sorted(slices.Values(environment)) {
		if strings.HasPrefix(variable, "HOMELABOPS_") {
			fmt.Fprintln(&text, variable)
		}
	}
	return text.String()
}
