package page

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// A service starts a server, and returns its address.
type service func(t *testing.T) string

func web(start func(*httptest.Server), handler http.HandlerFunc) service {
	return func(t *testing.T) string {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || r.UserAgent() != Agent {
				t.Errorf("the service got %s from %q", r.Method, r.UserAgent())
			}
			handler(w, r)
		}))
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		start(server)
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
}

func plain(handler http.HandlerFunc) service { return web((*httptest.Server).Start, handler) }

// raw sends a text, and then waits for the client to leave.
func raw(text string) service {
	return func(t *testing.T) string {
		listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		go func() {
			for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
				go func() {
					_, _ = io.WriteString(conn, text)
					_, _ = io.Copy(io.Discard, conn)
					_ = conn.Close()
				}()
			}
		}()
		return listener.Addr().String()
	}
}

// site answers each "HOST/PATH" with a status or a redirect, and all others with 404.
func site(answers map[string]any) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch answer := answers[r.Host+r.URL.Path].(type) {
		case int:
			w.WriteHeader(answer)
		case string:
			http.Redirect(w, r, answer, http.StatusFound)
		default:
			http.NotFound(w, r)
		}
	}
}

func TestSurvey(t *testing.T) {
	type answers = map[string]any
	elsewhere := plain(func(http.ResponseWriter, *http.Request) { t.Error("a request has left the service") })(t)
	endless := func(w http.ResponseWriter, r *http.Request) {
		for r.Context().Err() == nil {
			fmt.Fprint(w, strings.Repeat("x", 4096))
		}
	}
	wantsProxy := func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Forwarded-Proto") != "https" {
			http.Redirect(w, r, "https://localhost/", http.StatusFound)
		}
	}
	deeper := func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, r.URL.Path+"a", http.StatusFound) }
	wiki := answers{"localhost/": "http://wiki.test/main", "wiki.test/": "/main", "wiki.test/main": 200}

	for name, c := range map[string]struct {
		service service
		want    string
	}{
		"a page":                     {plain(site(answers{"localhost/": 200})), "http 200 /"},
		"an error behind a redirect": {plain(site(answers{"localhost/": "/home;id=1?a=b", "localhost/home;id=1": 500})), "http 500 /home"},
		"a self-signed certificate":  {web((*httptest.Server).StartTLS, site(answers{"localhost/": 401})), "https 401 /"},
		"a refused host":             {plain(site(answers{"localhost/": 400})), "http 400 /"},
		"a loop of redirects":        {plain(site(answers{"localhost/": "/a", "localhost/a": "/"})), "http 302"},
		"redirects without an end":   {plain(deeper), "http 302"},
		"a redirect to another host": {plain(site(answers{"localhost/": "http://" + elsewhere + "/login"})), "http 302 " + elsewhere + "/login"},
		"a redirect to its own name": {plain(site(wiki)), "http 200 /main wiki.test"},
		"a redirect to its proxy":    {plain(wantsProxy), "http 200 /"},
		"a redirect to no page":      {plain(site(answers{"localhost/": "app://open"})), "http 302 /"},
		"a body that never ends":     {plain(endless), "http 200 /"},
		"a body that stalls":         {raw("HTTP/1.1 103 Hints\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n"), "http 200 /"},
		"a page that never begins":   {raw("HTTP/1.1 200 OK\r\n"), "http 0"},
		"another protocol":           {raw("SSH-2.0-OpenSSH\r\n"), "other 0"},
		"a silent port":              {raw(""), "silent 0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			address := c.service(t)
			var connections atomic.Int32
			dial := func(ctx context.Context, _ int) (net.Conn, error) {
				connections.Add(1)
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			}

			found := ProbeAll(t.Context(), dial, Pages{{Port: 80, Path: "/"}}, BaselineTimeout)
			p := Parse(found.Text()).OnPort(80)
			if got := strings.TrimSpace(fmt.Sprintln(p.Protocol, p.Status, p.Target, p.Alias)); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}

			if p.Protocol == Silent {
				found = ProbeAll(t.Context(), dial, found, time.Second)
			}
			connections.Store(0)
			if p.Works() {
				if again := ProbeAll(t.Context(), dial, found.WithRetry(), CheckTimeout); again.Text() != found.Text() {
					t.Errorf("the same version answers %+v", again)
				}
			}
			if !p.speaksHTTP() {
				ProbeAll(t.Context(), dial, found, BaselineTimeout)
				if connections.Load() > 0 {
					t.Error("the port is asked again")
				}
			}
		})
	}
}

func TestSurveyWithoutAnAnswer(t *testing.T) {
	known := Pages{{Port: 80, Path: "/", Protocol: HTTP, Status: 200, Target: "/"}}
	over, end := context.WithCancel(t.Context())
	end()

	for name, c := range map[string]struct {
		ctx  context.Context
		err  error
		want Pages
	}{
		"a closed port is broken":        {t.Context(), ErrClosed, Pages{{Port: 80, Path: "/", Protocol: HTTP}}},
		"no route gives no page":         {t.Context(), ErrNoRoute, nil},
		"an early end changes no answer": {over, context.Canceled, known},
	} {
		got := ProbeAll(c.ctx, func(context.Context, int) (net.Conn, error) { return nil, c.err }, known, time.Minute)
		if got.Text() != c.want.Text() {
			t.Errorf("%s: got %s", name, got.Text())
		}
	}
}

func TestRequestsDoNoHarm(t *testing.T) {
	slow := func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }
	status := func(code int) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }
	}
	renamed := site(map[string]any{"localhost/": "http://a.test/", "a.test/": 401})
	afresh := func(all Pages) Pages { return all.WithRetry() }
	asRecorded := func(all Pages) Pages { return Parse(all.Text()) }

	for name, c := range map[string]struct {
		start   func(*httptest.Server)
		handler http.HandlerFunc
		again   func(Pages) Pages // nil for one survey
		want    int32             // requests for two ports
	}{
		"a page is asked each time":      {(*httptest.Server).Start, status(200), asRecorded, 4},
		"a login is asked once":          {(*httptest.Server).Start, status(401), asRecorded, 2},
		"so is a refusal":                {(*httptest.Server).Start, status(403), asRecorded, 2},
		"and a limit":                    {(*httptest.Server).Start, status(429), asRecorded, 2},
		"a login under another name":     {(*httptest.Server).Start, renamed, asRecorded, 4},
		"a login before an update":       {(*httptest.Server).Start, status(401), afresh, 4},
		"nothing follows a slow request": {(*httptest.Server).Start, slow, nil, 1},
		"nor one with TLS":               {(*httptest.Server).StartTLS, slow, nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var requests atomic.Int32
			address := web(c.start, func(w http.ResponseWriter, r *http.Request) {
				requests.Add(1)
				c.handler(w, r)
			})(t)
			dial := func(ctx context.Context, _ int) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			}

			found := ProbeAll(t.Context(), dial, Pages{{Port: 80, Path: "/"}, {Port: 8443, Path: "/"}}, 2*time.Second)
			if c.again != nil {
				ProbeAll(t.Context(), dial, c.again(found), BaselineTimeout)
			}
			if got := requests.Load(); got != c.want {
				t.Errorf("the service got %d requests, want %d", got, c.want)
			}
		})
	}
}
