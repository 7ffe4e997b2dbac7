//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// inbox is a receiver that the instances of a stage can reach.
type inbox struct {
	url    string
	isDown atomic.Bool

	lock       sync.Mutex
	lines      []string
	arrived    []time.Time
	heartbeats int
}

func (s *stage) inbox() *inbox {
	s.t.Helper()
	listener, err := new(net.ListenConfig).Listen(s.t.Context(), "tcp", s.gateway()+":0")
	if err != nil {
		s.t.Fatal(err)
	}
	box := &inbox{url: "http://" + listener.Addr().String() + "/canary-key"}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: box, ReadHeaderTimeout: time.Minute}}
	server.Start()
	s.t.Cleanup(server.Close)
	return box
}

func (b *inbox) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if b.isDown.Load() {
		w.WriteHeader(http.StatusBadGateway)
		return
	}

	body, _ := io.ReadAll(r.Body) // a short body fails the test
	b.lock.Lock()
	defer b.lock.Unlock()
	if len(body) == 0 {
		b.heartbeats++
	}
	for line := range strings.Lines(string(body)) {
		b.lines = append(b.lines, strings.TrimSpace(line))
		b.arrived = append(b.arrived, time.Now())
	}
}

// gets waits for a line that begins with a word and has a text, and fails if that has taken more than two minutes.
func (b *inbox) gets(t *testing.T, since time.Time, word, text string) {
	t.Helper()
	await(t, word+" "+text+" has arrived", func() bool {
		b.lock.Lock()
		defer b.lock.Unlock()
		n := slices.IndexFunc(b.lines, func(line string) bool { return strings.HasPrefix(line, word) && strings.Contains(line, text) })
		if n < 0 {
			return false
		}
		t.Logf("after %.0f s: %s", b.arrived[n].Sub(since).Seconds(), b.lines[n])
		return true
	})
}

const troubled = `x-service: &service
  image: example/service:1
  restart: always
  tmpfs: [/cache]
  healthcheck: {test: "test ! -e /sick || ! echo canary-output", interval: 10s}
services:
  dead: *service
  sick: *service
  resting: *service
  crashing: {<<: *service, entrypoint: [sh, -c, "[ ! -e /crash ] || { sleep 2; exit 1; }; exec service"]}
  job: {image: "example/service:1", tmpfs: [/cache], environment: {STANDIN_ENDS: 0}}
  after: {<<: *service, depends_on: {job: {condition: service_completed_successfully}}}
`

func TestOfficialMonitorReportsADayOfTroubles(t *testing.T) {
	s := newStage(t)
	box, run := s.inbox(), s.cli()
	run.file("home/compose.yaml", troubled)
	run.file("blog/compose.yaml", `services: {web: {image: "example/service:${TAG}", restart: always, volumes: [data:/cache]}}`+"\nvolumes: {data: }")
	config := func(tag int, more string) string {
		return s.provider() + stack("home", "overrides = { resting = { running = false } }") + stack("blog", fmt.Sprintf("variables = { TAG = %d }", tag)) +
			fmt.Sprintf("resource \"homelabops_monitor\" \"home\" {\n  name = \"home\"\n  ping_url = %q\n  %s\n}\n", box.url, more)
	}
	run.apply(config(1, ""))
	run.settled()

	run.diesAt(config(2, ""), "stays? healthy", func() {})
	began := time.Now()
	s.incus("stop", "home-dead")
	s.inside("home-sick", "touch /sick")
	s.inside("home-crashing", "touch /crash")
	_ = s.exec(t.Context(), "home-crashing", "kill 1") // the command may die with the container
	for _, text := range []string{"home-dead is stopped", "home-sick is unhealthy", "home-crashing keeps crashing", "blog was interrupted"} {
		box.gets(t, began, "PROBLEM", text)
	}
	status := s.incus("exec", "monitor-home", "--", "status")
	t.Log("\n" + status)
	says(t, status, "home-sick", "unhealthy", "stopped (running = false)", "completed", "% used")

	t.Log("the receiver is down while all is repaired, and the monitor is replaced")
	box.isDown.Store(true)
	s.inside("home-sick", "rm /sick")
	await(t, "the crashes end", func() bool { return s.exec(t.Context(), "home-crashing", "rm /crash") == nil })
	run.apply(config(2, `image = "example/service:1"`))
	await(t, "the plan tells", func() bool { return strings.Contains(run.planned(), "Monitor can't report") })
	box.isDown.Store(false)
	began = time.Now()
	for _, text := range []string{"home-dead", "home-sick", "home-crashing", "blog"} {
		box.gets(t, began, "RESOLVED", text)
	}

	run.destroy()
	box.lock.Lock()
	defer box.lock.Unlock()
	if all := strings.Join(box.lines, "\n"); len(box.lines) != 8 || box.heartbeats == 0 || strings.Contains(all, "canary") {
		t.Errorf("%d heartbeats, and the reports:\n%s", box.heartbeats, all)
	}
}
