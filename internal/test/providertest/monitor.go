package providertest

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
)

// This file contains the fixtures for homelabops_monitor, which watches the workloads on a server and sends alerts and heartbeats over HTTP.

// The resource type of a monitor, and the name of the instance that HomeMonitor creates.
const (
	monitorType = "homelabops_monitor"
	TheMonitor  = "monitor-home"
)

// Listener runs the World's monitor inside the test, and acts as the HTTP endpoint that receives its notifications.
type Listener struct {
	*World
	IsDown     bool     // refuse all connections
	Refusal    string   // if set, discard each request and respond with status 200 and this body
	Heartbeats int      // number of requests without a body
	Greetings  int      // number of test messages, which the monitor sends to each new receiver
	reports    []string // the lines of all other requests since the last call of Listen

	Process *monitor.Monitor
	started time.Time // the start time of the instance when Process was created
}

// Monitor returns a new homelabops_monitor.
func (w *World) Monitor() *TestResource {
	return &TestResource{World: w, Kind: monitorType, State: tftypes.NewValue(w.Schema.ResourceSchemas[monitorType].ValueType(), nil)}
}

// RoundTrip implements http.RoundTripper.
func (l *Listener) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.IsDown {
		return nil, errors.New("connection refused")
	}

	if l.Refusal != "" {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(l.Refusal))}, nil
	}

	var text []byte
	if r.Body != nil {
		text, _ = io.ReadAll(r.Body) // reading from memory cannot fail
	}
	switch {
	case len(text) == 0:
		l.Heartbeats++
	case strings.HasPrefix(string(text), monitor.GreetingPrefix):
		l.Greetings++
	default:
		l.reports = append(l.reports, strings.Split(string(text), "\n")...)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// Look lets the monitor poll the server once, if its instance is running. After a restart of the instance, it creates a new monitor process.
func (l *Listener) Look() {
	i, _ := l.Incus.Instance(TheMonitor)
	if !i.Running() {
		return
	}

	if l.Process == nil || !i.LastUsedAt.Equal(l.started) {
		process, err := l.Agents.Monitor(TheMonitor, l)
		if err != nil { // the apply was killed before it wrote the monitor's files
			return
		}
		l.Process = process
		l.started = i.LastUsedAt
	}
	l.Process.Round(l.T.Context())
}

// Listen runs the monitor for the duration d, and returns the reports received since the last call. The test must run in a synctest bubble.
func (l *Listener) Listen(d time.Duration) []string {
	for range d / monitor.PollInterval {
		l.Pass(monitor.PollInterval)
		time.Sleep(time.Until(l.Clock.Now())) // the server uses the bubble's time, so let that catch up with the fake clock
		l.Look()
	}

	reports := l.reports
	l.reports = nil
	return reports
}

// HomeMonitor is the configuration of a monitor.
var HomeMonitor = Values{"name": "home", "ping_url": "https://ping.example.net/canary"}

// WatchedShop is a Shop with a backup and a monitor.
type WatchedShop struct {
	*Shop
	Backup  *Offsite
	Watcher *TestResource // the homelabops_monitor
	Ear     *Listener     // receives the monitor's reports

	PageIsBroken *atomic.Bool // set by a test to make the shop's web page fail
}

// Hears runs the monitor for two minutes. It fails unless there is exactly one report for each string in want, in order, that contains that string.
func (w *WatchedShop) Hears(want ...string) {
	w.T.Helper()
	if got := w.Ear.Listen(2 * time.Minute); !slices.EqualFunc(got, want, strings.Contains) {
		w.T.Errorf("the reports are %q, want %q", got, want)
	}
}

// SetStatus changes the status of an instance.
func (w *World) SetStatus(instance, status string) {
	w.Edit(instance, func(i *incus.Instance) { i.Status = status })
}

// Repair refreshes the stack, and applies it again.
func (w *WatchedShop) Repair() {
	w.MustNot("refresh", w.Refresh())
	w.MustApply(w.Config)
}
