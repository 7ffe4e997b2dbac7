//go:build linux

package main

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	gate "github.com/homelabops/terraform-provider-homelabops/internal/renderer/probe"
)

// withoutForward makes the gate connect directly.
type withoutForward struct{ gate.Server }

func (withoutForward) PortForward(context.Context, string, string, int) (net.Conn, error) {
	return nil, incus.ErrUnsupported
}

// stalls ends a response after which the server keeps the connection open.
const stalls = "…"

// answerWith serves a response at an address, and returns the port.
func answerWith(t *testing.T, address, response string) int {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp4", address+":0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })

	go func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			_, _ = http.ReadRequest(bufio.NewReader(conn))
			_, _ = io.WriteString(conn, response)
			if strings.HasSuffix(response, stalls) {
				_, _ = io.Copy(io.Discard, conn)
			}
			_ = conn.Close()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port
}

// Command probes are not tested here, because the gate and the watcher both run them with runAndCleanUp.
func TestGateAndWatcherAgree(t *testing.T) {
	const (
		own     = "127.0.0.212" // plays the role of the instance's address
		ok      = "HTTP/1.1 200 OK\r\n"
		chunked = ok + "Transfer-Encoding: chunked\r\n\r\n"
	)
	for name, c := range map[string]struct {
		address, response string
		status            []int
		tcp, http         bool
	}{
		"a page":                   {own, ok + "Content-Length: 2\r\n\r\nok", nil, true, true},
		"on all addresses":         {"0.0.0.0", ok + "\r\nok", nil, true, true},
		"only on loopback":         {"127.0.0.1", ok + "\r\nok", nil, false, false},
		"a redirect":               {own, "HTTP/1.1 302 Found\r\nLocation: /gone\r\n\r\n", nil, true, true},
		"an error":                 {own, "HTTP/1.1 500 Oops\r\n\r\n", nil, true, false},
		"an expected refusal":      {own, "HTTP/1.1 401 No\r\n\r\n", []int{401}, true, true},
		"an unexpected success":    {own, ok + "\r\n", []int{401}, true, false},
		"an interim response":      {own, "HTTP/1.1 103 Hints\r\n\r\n" + ok + "\r\n", nil, true, true},
		"a length without a body":  {own, "HTTP/1.1 304 Same\r\nContent-Length: 9\r\n\r\n", nil, true, true},
		"no answer":                {own, "", nil, true, false},
		"another protocol":         {own, "220 mail\r\n" + ok + "\r\n", nil, true, false},
		"a cut-off header":         {own, ok + "Content-Le", nil, true, false},
		"a cut-off body":           {own, ok + "Content-Length: 9\r\n\r\nok", nil, true, false},
		"chunks":                   {own, chunked + "2\r\nok\r\n0\r\n\r\n", nil, true, true},
		"a cut-off chunk":          {own, chunked + "9\r\nok", nil, true, false},
		"no last chunk":            {own, chunked + "2\r\nok\r\n", nil, true, false},
		"a stream":                 {own, chunked + "9\r\n" + stalls, nil, true, true},
		"cut off beyond the limit": {own, ok + "Content-Length: 999999\r\n\r\n" + strings.Repeat("x", 2*launcher.MaxBody), nil, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			port := answerWith(t, c.address, c.response)
			prober := &gate.Prober{Server: withoutForward{}}
			target := renderer.Target{Addresses: []string{own}}
			addresses := []netip.Addr{netip.MustParseAddr(own)}

			agree := func(probe string, passes bool, ofGate, ofWatcher error) {
				if (ofGate == nil) != passes || (ofWatcher == nil) != passes {
					t.Errorf("%s should pass: %t. The gate says %v, and the watcher %v", probe, passes, ofGate, ofWatcher)
				}
			}
			agree("tcp", c.tcp, prober.TCP(ctx, target, renderer.TCPProbe{Port: port}), probeTCP(ctx, addresses, port))
			agree("http", c.http, prober.HTTP(ctx, target, renderer.HTTPProbe{Port: port, Status: c.status}),
				probeHTTP(ctx, addresses, launcher.HTTPGet{Port: port, Target: "/", Status: c.status}))
		})
	}
}
