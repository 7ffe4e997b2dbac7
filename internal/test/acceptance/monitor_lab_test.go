//go:build lab

package acceptance_test

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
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
	return s.inboxAt(s.gateway())
}

func (s *stage) inboxAt(address string) *inbox {
	s.t.Helper()
	listener, err := new(net.ListenConfig).Listen(s.t.Context(), "tcp", address+":0")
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
  filling: {<<: *service, volumes: [small:/small, "${MEDIA}:/media", "${MEDIA}/tv:/tv"]}
  radio: {<<: *service, devices: ["${STICK}:/dev/ttyUSB0"], init: true, entrypoint: [sh, -c, "while [ -c /dev/ttyUSB0 ]; do sleep 1; done; exit 1"]}
  job: {image: "example/service:1", tmpfs: [/cache], environment: {STANDIN_ENDS: 0}}
  after: {<<: *service, depends_on: {job: {condition: service_completed_successfully}}}
volumes: {small: }
`

func homeMonitor(arguments ...string) string {
	return "resource \"homelabops_monitor\" \"home\" {\n  name = \"home\"\n  " + strings.Join(arguments, "\n  ") + "\n}\n"
}

func TestOfficialMonitorReportsADayOfTroubles(t *testing.T) {
	s := newStage(t)
	box, run := s.inbox(), s.cli()
	run.file("home/compose.yaml", troubled)
	run.file("blog/compose.yaml", `services: {web: {image: "example/service:${TAG}", restart: always, volumes: [data:/cache]}}`+"\nvolumes: {data: }")
	phone := s.ntfy()
	media := serverFolder(t)
	mustShell(t, "mount -t tmpfs -o size=8m tmpfs "+media)
	stick := "/dev/" + s.project + "/by-id/stick" // Incus watches only the file system of /dev
	plug := func() { mustShell(t, "mkdir -p "+path.Dir(stick)+" && ln -s /dev/full "+stick) }
	unplug := func() { mustShell(t, "rm -f "+stick+" && sleep 1 && rm -rf /dev/"+s.project) }
	t.Cleanup(unplug)
	plug()

	home := stack("home", "overrides = { resting = { running = false } }", `volumes = { small = { size = "64MiB" } }`,
		fmt.Sprintf("variables = { MEDIA = %q, STICK = %q }", media, stick))
	password := "canary-wrong"
	config := func(tag int, more string) string {
		return s.provider() + home + stack("blog", fmt.Sprintf("variables = { TAG = %d }", tag)) +
			homeMonitor(fmt.Sprintf("ping_url = %q", box.url), notifyURL(phone.address, password), more)
	}
	says(t, run.applies(config(1, "")), "Greeting failed", "notify_url", "refuses the user, the password")
	says(t, s.incus("exec", "monitor-home", "--", "status"), "could not call notify_url")
	password = ntfyPassword
	if out := run.applies(config(1, "")); strings.Contains(out, "Greeting failed") {
		t.Errorf("with the right password:\n%s", out)
	}
	run.settled()

	run.diesAt(config(2, ""), "stays? healthy", func() {})
	began := time.Now()
	s.incus("stop", "home-dead")
	s.inside("home-sick", "touch /sick")
	s.inside("home-crashing", "touch /crash")
	_ = s.exec(t.Context(), "home-crashing", "kill 1") // the command may die with the container
	unplug()
	s.inside("home-filling", "for n in $(seq 70); do dd if=/dev/urandom of=/small/$n bs=1M count=1 conv=fsync; done; cat /dev/zero >/media/film; true")
	s.incus("storage", "volume", "snapshot", "create", s.Pool(), "home-small", "shared") // Incus no longer counts these bytes
	troubles := []string{
		"home-dead is stopped", "home-sick is unhealthy", "home-crashing keeps crashing", "blog was interrupted",
		"home-radio waits for a device", "the disk of " + media + " is 100% full", "volume home-small is",
	}
	for _, text := range troubles {
		box.gets(t, began, "PROBLEM", text)
		phone.gets(began, "PROBLEM", text)
	}
	status := s.incus("exec", "monitor-home", "--", "status")
	t.Log("\n" + status)
	says(t, status, "home-sick", "unhealthy", "stopped (running = false)", "completed", media+": 100% used")
	says(t, run.planned(), "device "+stick) // after a third restart, in the warning of crashes

	plug()
	s.awaitReady("home-radio")
	s.inside("home-filling", "rm /small/* /media/film")

	t.Log("the receiver is down while all is repaired, and the monitor is replaced")
	box.isDown.Store(true)
	s.inside("home-sick", "rm /sick")
	await(t, "the crashes end", func() bool { return s.exec(t.Context(), "home-crashing", "rm /crash") == nil })
	run.apply(config(2, `image = "example/service:1"`))
	await(t, "the plan tells", func() bool { return strings.Contains(run.planned(), "Monitor can't report") })
	box.isDown.Store(false)
	began = time.Now()
	for _, text := range troubles {
		box.gets(t, began, "RESOLVED", text)
		phone.gets(began, "RESOLVED", text)
	}
	want := 1 + 2*len(troubles) // with the greeting
	if lines, _ := phone.lines(); len(lines) != want {
		t.Errorf("ntfy has:\n%s", strings.Join(lines, "\n"))
	}

	run.destroy()
	box.lock.Lock()
	defer box.lock.Unlock()
	if all := strings.Join(box.lines, "\n"); len(box.lines) != want || box.heartbeats == 0 || strings.Contains(all, "canary") {
		t.Errorf("%d heartbeats, and the reports:\n%s", box.heartbeats, all)
	}
}
