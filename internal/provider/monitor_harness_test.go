package provider_test

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/guest/agent/monitor"
)

const (
	monitorType = "homelabops_monitor"
	theMonitor  = "monitor-home"
)

// listener runs the monitor of a world, and is its receiver.
type listener struct {
	*world
	isDown     bool
	refusal    string // its answer with the status 200
	heartbeats int
	greetings  int
	reports    []string

	process *monitor.Monitor
	started time.Time // the instance of that process
}

func (w *world) monitor() *testResource {
	return &testResource{world: w, kind: monitorType, state: tftypes.NewValue(w.schema.ResourceSchemas[monitorType].ValueType(), nil)}
}

// RoundTrip implements http.RoundTripper.
func (l *listener) RoundTrip(r *http.Request) (*http.Response, error) {
	if l.isDown {
		return nil, errors.New("connection refused")
	}

	if l.refusal != "" {
		return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(l.refusal))}, nil
	}

	var text []byte
	if r.Body != nil {
		text, _ = io.ReadAll(r.Body) // it is in memory
	}
	switch {
	case len(text) == 0:
		l.heartbeats++
	case strings.HasPrefix(string(text), monitor.Greeting):
		l.greetings++
	default:
		l.reports = append(l.reports, strings.Split(string(text), "\n")...)
	}
	return &http.Response{StatusCode: http.StatusOK, Body: http.NoBody}, nil
}

// look runs one round of the monitor, if its instance runs.
func (l *listener) look() {
	i, _ := l.incus.Instance(theMonitor)
	if !i.Running() {
		return
	}

	if l.process == nil || !i.LastUsedAt.Equal(l.started) {
		process, err := l.agents.Monitor(theMonitor, l)
		if err != nil { // a killed apply has not given it its files
			return
		}
		l.process = process
		l.started = i.LastUsedAt
	}
	l.process.Round(l.t.Context())
}

// listen lets the monitor work for a time, and returns the reports since the last call. The test must be in a bubble.
func (l *listener) listen(d time.Duration) []string {
	for range d / monitor.Pause {
		l.pass(monitor.Pause)
		time.Sleep(time.Until(l.clock.Now())) // the server has the time of the bubble
		l.look()
	}

	reports := l.reports
	l.reports = nil
	return reports
}
