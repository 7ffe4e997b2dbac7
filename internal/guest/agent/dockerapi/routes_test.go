package dockerapi

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/homelabops/terraform-provider-homelabops/internal/server/backup"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// agentOfThree has no Incus, so a request that reaches for it panics.
func agentOfThree() *Agent {
	a := New(backup.Settings{}, nil, retry.SystemClock{}, log.New(io.Discard, "", 0))
	a.containers.Store(pictureOf(
		entry{
			id: "ab01", name: "web", hostname: "front", image: "registry.example.net:5000/web:1", imageDigest: "sha256:d1", state: container.StateRunning,
			health: container.Healthy, labels: map[string]string{"a": "1", "b": "2"}, networks: map[string][]string{"edge": nil},
		},
		entry{id: "ab02", name: "db", image: "postgres", state: container.StateRunning, labels: map[string]string{"a": "2"}},
		entry{id: "cd03", name: "job", image: "job@sha256:d3", state: container.StateExited, labels: map[string]string{}},
	))
	return a
}

func ask(a *Agent, method, target string) *httptest.ResponseRecorder {
	answer := httptest.NewRecorder()
	a.handler().ServeHTTP(answer, httptest.NewRequest(method, target, http.NoBody))
	return answer
}

func TestEachCallThatDoesMoreThanDescribeIsForbidden(t *testing.T) {
	t.Parallel()
	for _, call := range []string{
		"POST /containers/create", "POST /containers/web/start", "POST /containers/web/kill", "POST /containers/web/exec", "POST /containers/json",
		"DELETE /containers/web", "PUT /containers/web/archive", "POST /images/create", "DELETE /images/postgres/json", "POST /build", "POST /auth",
		"POST /networks/edge/connect", "DELETE /networks/edge", "POST /volumes/prune", "POST /events", "OPTIONS /version",
		"GET /containers/web/logs", "GET /containers/web/top", "GET /containers/web/export", "GET /containers/web/archive?path=/",
		"HEAD /containers/web/archive",
		"GET /containers/web/attach/ws", "GET /containers/web/changes", "GET /images/postgres/get", "GET /images/postgres/history", "GET /images/get",
		"GET /secrets", "GET /volumes", "GET /services", "GET /1.0/instances", "GET /",
		"GET /containers/../version", "GET /containers/%2e%2e/version", "GET /containers/..%2f..%2f1.0%2finstances/stats", "GET //version",
	} {
		method, target, _ := strings.Cut(call, " ")
		for _, prefix := range []string{"", "/v1.51"} {
			answer := ask(agentOfThree(), method, prefix+target)
			if answer.Code != http.StatusForbidden || !strings.Contains(answer.Body.String(), `{"message":"this is the socket of homelabops`) {
				t.Errorf("%s %s: %d %s", method, prefix+target, answer.Code, answer.Body)
			}
		}
	}
}

func TestAnswers(t *testing.T) {
	t.Parallel()
	for target, want := range map[string]string{
		"/_ping":                         "200 OK",
		"/v1.24/version":                 `200 "Version":"28.0.0"`,
		"/v1.99/info":                    `200 "ContainersRunning":2`,
		"/containers/json":               `200 (healthy)"`,
		"/containers/web/json":           `200 "Health":{"Status":"healthy"`,
		"/containers/front/json":         `200 "Id":"ab01"`,
		"/containers/cd/json":            `200 "Status":"exited"`,
		"/containers/ab/json":            "404 No such container: ab",
		"/containers/job/stats?stream=0": `200 "name":"/job"`,
		"/containers/none/stats":         "404 No such container",
		"/networks":                      `200 "Name":"edge"`,
		"/networks/edge":                 `200 "ab01":{"Name":"web"`,
		"/networks/none":                 "404 network none not found",
		"/images/postgres:latest/json":   `200 "RepoTags":["postgres:latest"]`,
		"/images/none/json":              "404 No such image",
		"/events?since=yesterday":        "400 invalid value for since",

		"/images/registry.example.net:5000/web:1/json": `200 "RepoDigests":["registry.example.net:5000/web@sha256:d1"]`,

		"/containers/json?filters=%7B":                                                                "400 invalid filter",
		"/containers/json?filters=" + url.QueryEscape(`{"volume":["a"]}`):                             "400 this socket knows ancestor, health",
		"/containers/json?filters=" + url.QueryEscape(`{"name":[`+strings.Repeat(`"a",`, 64)+`"a"]}`): "400 more than 64 values",
	} {
		status, part, _ := strings.Cut(want, " ")
		if answer := ask(agentOfThree(), http.MethodGet, target); fmt.Sprint(answer.Code) != status || !strings.Contains(answer.Body.String(), part) {
			t.Errorf("%s: got %d %s, want %s", target, answer.Code, answer.Body, want)
		}
	}
}

func TestFiltersOfAList(t *testing.T) {
	t.Parallel()
	for filter, want := range map[string]string{
		`{}`:                         "/db /web",
		`{"label":["a"]}`:            "/db /web",
		`{"label":["a","b"]}`:        "/web",
		`{"label":{"a=2":true}}`:     "/db",
		`{"status":["exited"]}`:      "/job",
		`{"name":["^/db$","we"]}`:    "/db /web",
		`{"name":["(w{999}){999}"]}`: "",
		`{"health":["none"]}`:        "/db",
		`{"ancestor":["postgres"]}`:  "/db",
		`{"network":["edge"]}`:       "/web",
		`{"id":["ab"],"name":["d"]}`: "/db",
	} {
		var all []container.Summary
		err := json.NewDecoder(ask(agentOfThree(), http.MethodGet, "/containers/json?filters="+url.QueryEscape(filter)).Body).Decode(&all)
		var names []string
		for _, one := range all {
			names = append(names, one.Names...)
		}
		if got := strings.Join(names, " "); err != nil || got != want {
			t.Errorf("%s: got %q, %v", filter, got, err)
		}
	}
}

// pipes is a listener in memory. Its connections have no buffer.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if conn, isOpen := <-p; isOpen {
		return conn, nil
	}
	return nil, net.ErrClosed
}

func (p pipes) Close() error { close(p); return nil }
func (pipes) Addr() net.Addr { return &net.UnixAddr{} }

// get sends a request, and leaves the answer to its caller.
func (p pipes) get(target string) net.Conn {
	client, server := net.Pipe()
	p <- server
	go fmt.Fprintf(client, "GET %s HTTP/1.0\r\n\r\n", target)
	return client
}

func TestNoClientLocksOutAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a := agentOfThree()
		socket := make(pipes)
		go func() { _ = a.Serve(t.Context(), socket) }()

		huge, _ := io.ReadAll(socket.get("/containers/json?filters=" + strings.Repeat("a", 1<<20)))
		if !strings.Contains(string(huge), " 431 ") {
			t.Errorf("a huge filter got %.100q", huge)
		}

		var deaf []net.Conn
		for range 1000 {
			deaf = append(deaf, socket.get("/events"))
			synctest.Wait()
		}
		if _, err := deaf[0].Read(make([]byte, 1)); err == nil {
			t.Error("the oldest of 1000 connections is still open")
		}

		heard := make(chan []byte)
		go func() {
			text, _ := io.ReadAll(socket.get(fmt.Sprint("/events?until=", time.Now().Unix()+1)))
			heard <- text
		}()
		synctest.Wait()
		a.events.publish(a.containers.Load(), pictureOf(), time.Now())
		if text := <-heard; strings.Count(string(text), `"Action":"destroy"`) != 3 {
			t.Errorf("beside clients that don't read, a subscriber got %q", text)
		}

		time.Sleep(writeTimeout)
		synctest.Wait()
		if _, err := deaf[999].Read(make([]byte, 1)); err == nil {
			t.Error("a stream without a reader is still open")
		}
	})
}
