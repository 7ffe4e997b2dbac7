package incus_test

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// TestNoConnectionIsLeftWithoutRequest sends many short concurrent requests. If a client connects to the Unix socket of Incus 6.0.4 and sends
// nothing, Incus accepts no other connections.
func TestNoConnectionIsLeftWithoutRequest(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	must(t, err)
	var mu sync.Mutex
	unused := map[net.Conn]bool{}
	server := &http.Server{
		ReadHeaderTimeout: time.Minute,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = w.Write([]byte(`{"type": "sync", "status_code": 200, "metadata": {}}`))
		}),
		ConnState: func(conn net.Conn, state http.ConnState) {
			mu.Lock()
			defer mu.Unlock()
			if unused[conn] = true; state != http.StateNew {
				delete(unused, conn)
			}
		},
	}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	client, err := incus.New(incus.Config{Address: "unix://" + socket})
	must(t, err)
	t.Cleanup(client.Close)
	var calls sync.WaitGroup
	for n := range 16 {
		calls.Go(func() {
			for range 100 {
				if _, _, err := client.GetProfile(t.Context(), fmt.Sprint("p", n)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	calls.Wait()
	mu.Lock()
	defer mu.Unlock()
	if len(unused) > 0 {
		t.Errorf("%d open connections have sent no request", len(unused))
	}
}

// TestRefusalBeforeTheBodyArrives has a server that answers without reading the body, as Incus does if a file's folder is missing.
func TestRefusalBeforeTheBodyArrives(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	must(t, err)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = w.Write([]byte(`{"type": "error", "error_code": 404, "error": "Not Found"}`))
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })

	client, err := incus.New(incus.Config{Address: "unix://" + socket})
	must(t, err)
	t.Cleanup(client.Close)

	content := strings.Repeat("x", 250<<10) // more than the socket's buffer
	for range 20 {
		err := client.CreateInstanceFile(t.Context(), "a", "/no/file", incus.File{Content: strings.NewReader(content)})
		if !errors.Is(err, incus.ErrNotFound) {
			t.Fatalf("the server's answer is lost: %v", err)
		}
	}
}
