//go:build lab

package labtest_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// killer is a proxy in front of an Incus server. It kills the client's process at an API call that changes something: after
// the server has responded, and before the client reads the response.
type killer struct {
	socket string
	server *httputil.ReverseProxy

	mu      sync.Mutex
	process *os.Process    // process to kill; nil for none
	only    *regexp.Regexp // matches the call at which to kill it
	struck  string         // call at which the process was killed; empty for none

	blue    map[string]bool // old instances that must not be changed before new ones are promoted
	touched []string        // calls that changed an old instance too early
}

func newKiller(t *testing.T, server string) *killer {
	t.Helper()
	dir, err := os.MkdirTemp("", "kill") // t.TempDir may be too long for a socket, whose path has at most 108 bytes on Linux
	if err != nil {
		t.Fatal(err)
	}
	k := &killer{socket: filepath.Join(dir, "socket")}
	// An idle connection would block Incus 6.0.4, see newTransport in package incus.
	real := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", server)
	}}
	silent := log.New(io.Discard, "", 0)
	k.server = &httputil.ReverseProxy{
		Rewrite:        func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: "unix.socket"}) },
		Transport:      real,
		FlushInterval:  -1,
		ErrorLog:       silent,
		ModifyResponse: k.answered,
		ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	listener, err := net.Listen("unix", k.socket)
	if err != nil {
		t.Fatal(err)
	}
	front := &http.Server{Handler: k, ErrorLog: silent, ReadHeaderTimeout: time.Minute}
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = front.Serve(listener)
	}()
	t.Cleanup(func() {
		_ = front.Close()
		<-served
		_ = os.RemoveAll(dir)
	})
	return k
}

// killAfterCall kills a running process after the next call whose method and path match a pattern. end returns that call.
func (k *killer) killAfterCall(process *os.Process, pattern string) (end func() string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.process = process
	k.only = regexp.MustCompile(pattern)
	k.struck = ""
	return func() string {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.process, k.only = nil, nil
		return k.struck
	}
}

type killAfter struct{}

// ServeHTTP implements http.Handler.
func (k *killer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the client's process is dead
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	if changes(r, body) && k.isLast(r, body) {
		r = r.WithContext(context.WithValue(r.Context(), killAfter{}, true))
	}
	k.server.ServeHTTP(w, r)
}

// answered is called for each response of the server. It kills the process if the process must die after this call.
func (k *killer) answered(r *http.Response) error {
	if r.Request.Context().Value(killAfter{}) == nil {
		return nil
	}
	_, _ = io.Copy(io.Discard, r.Body)
	k.kill()
	return errors.New("the process is dead")
}

func (k *killer) kill() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.process != nil {
		_ = k.process.Kill()
	}
}

// changes reports whether an API call changes something. Lock renewals don't count: they belong to no step.
func changes(r *http.Request, body []byte) bool {
	switch {
	case r.Method == http.MethodGet, strings.HasSuffix(r.URL.Path, "/port-forward"):
		return false
	case r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/profiles/lease-"):
		return bytes.Contains(body, []byte(`homelab-ops.released":"true"`))
	}
	return true
}

var names = regexp.MustCompile(`(instances|volumes/custom|snapshots|backups|storage-pools|forwards|networks|profiles)/[^/]+`)

// isLast sees each call that changes something. It reports whether to kill the process after the response.
func (k *killer) isLast(r *http.Request, body []byte) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.watch(r, body)
	if k.process == nil || k.struck != "" || !k.only.MatchString(r.Method+" "+r.URL.Path) {
		return false
	}
	k.struck = r.Method + " " + names.ReplaceAllString(strings.TrimPrefix(r.URL.Path, "/1.0/"), "$1/*") + r.URL.Query().Get("path")
	return true
}

// guard sets the old instances that must not be changed before new ones are promoted.
func (k *killer) guard(blue map[string]bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.blue, k.touched = blue, nil
}

// watch records calls that change an old instance. An old instance may be changed when a new instance of its replica is active.
func (k *killer) watch(r *http.Request, body []byte) {
	_, rest, ok := strings.Cut(r.URL.Path, "/instances/")
	if !ok || len(k.blue) == 0 {
		return
	}
	name, _, _ := strings.Cut(rest, "/")
	if k.blue[name] {
		k.touched = append(k.touched, r.Method+" "+r.URL.Path)
		return
	}
	if r.Method == http.MethodPatch && bytes.Contains(body, []byte(app.KeyPhase+`":"`+string(app.Active))) {
		replica := name[:strings.LastIndex(name, "-g")]
		for blue := range k.blue {
			if strings.HasPrefix(blue, replica+"-g") {
				delete(k.blue, blue)
			}
		}
	}
}

// earlyChanges returns the calls that changed an old instance too early.
func (k *killer) earlyChanges() []string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.touched
}
