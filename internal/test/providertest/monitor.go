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

// The monitor of the tests.
const (
	monitorType = "homelabops_monitor"
	TheMonitor  = "monitor-home"
)

// Listener runs the monitor of a world, and is its receiver.
type Listener struct {
	*World
	IsDown     bool
	Refusal    string // its answer with the status 200
	Heartbeats int
	Greetings  int
	reports    []string

	Process *monitor.Monitor
	started time.Time // the instance of that process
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
		text, _ = io.ReadAll(r.Body) // it is in memory
	}
	switch {
	case len(text) == 0:
		l.Heartbeats++
	case strings.HasPrefix(string(text), monitor.Greeting):
		l.Greetings++
	default:
		l.reports = append(l.reports, strings.Split(string(text), "\n")...)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// Look runs one round of the monitor, if its instance runs.
func (l *Listener) Look() {
	i, _ := l.Incus.Instance(TheMonitor)
	if !i.Running() {
		return
	}

	if l.Process == nil || !i.LastUsedAt.Equal(l.started) {
		process, err := l.Agents.Monitor(TheMonitor, l)
		if err != nil { // a killed apply has not given it its files
			return
		}
		l.Process = process
		l.started = i.LastUsedAt
	}
	l.Process.Round(l.T.Context())
}

// Listen lets the monitor work for a time, and returns the reports since the last call. The test must be in a bubble.
func (l *Listener) Listen(d time.Duration) []string {
	for range d / monitor.Pause {
		l.Pass(monitor.Pause)
		time.Sleep(time.Until(l.Clock.Now())) // the server has the time of the bubble
		l.Look()
	}

	reports := l.reports
	l.reports = nil
	return reports
}

// HomeMonitor is the configuration of a monitor.
var HomeMonitor = Values{"name": "home", "ping_url": "https://ping.example.net/canary"}

// WatchedShop is a stack with a backup and a monitor.
type WatchedShop struct {
	*Shop
	Backup  *Offsite
	Watcher *TestResource
	Ear     *Listener

	PageIsBroken *atomic.Bool
}

// Hears fails unless exactly such reports arrive within two minutes.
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
