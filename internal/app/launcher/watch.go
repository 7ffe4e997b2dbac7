package launcher

import (
	"encoding/json"
	"slices"
	"time"
)

// WatchKey is the instance tag that holds a Watch, as JSON. Unlike a change of the Settings, a change of this tag reaches a running instance.
const WatchKey = "user.homelab-ops.watch"

// Watch configures the watcher: the launcher process that runs an instance's health checks between applies. The JSON names in this file are part of
// app.Format.
type Watch struct {
	Probes        []Probe       `json:"probes,omitempty"` // all must pass; empty for no check
	Interval      time.Duration `json:"interval,omitempty"`
	Timeout       time.Duration `json:"timeout,omitempty"`
	Retries       int           `json:"retries,omitempty"`
	StartPeriod   time.Duration `json:"start_period,omitempty"`
	StartInterval time.Duration `json:"start_interval,omitempty"` // 0 unless the health check specifies it
	// Group is a name that all replicas of an App share. It is empty if the App has a single replica.
	Group string `json:"group,omitempty"`

	// The remaining fields are set only once the instance's rollout is committed. Before that, the health gate has to observe the instance without
	// restarts or handovers that could hide a failure.

	// RestartTimeout enables the restart of an unhealthy program, and is the time that the program gets to exit. 0 disables restarts.
	RestartTimeout time.Duration `json:"restart,omitempty"`
	// Ports lists the published ports. While the instance is not ready, it hands connections to these ports over to another replica.
	Ports []Ports `json:"ports,omitempty"`
}

// Probe is one test of a health check. Only one of its fields is set.
type Probe struct {
	Command []string `json:"command,omitempty"`
	// Healthcheck selects the command in Settings.Healthcheck, which may contain a secret and so can't be stored in this tag.
	Healthcheck bool     `json:"healthcheck,omitempty"`
	TCPPort     int      `json:"listens,omitempty"` // a TCP port that must be open
	Get         *HTTPGet `json:"get,omitempty"`
}

// HTTPGet describes the request of an HTTP probe, and the response statuses that pass.
type HTTPGet struct {
	Port   int    `json:"port"`
	Target string `json:"target"`           // the path and the query, escaped
	Host   string `json:"host,omitempty"`   // empty for the address of the instance
	Status []int  `json:"status,omitempty"` // empty for 200 to 399
	// Loopback sends the request to 127.0.0.1, for software that listens only on that address.
	Loopback bool `json:"loopback,omitempty"`
}

// An HTTP probe reads the response body up to this size and for this long, and fails if the connection breaks off meanwhile. It doesn't wait for the
// rest, because the response may be an endless stream.
const (
	MaxBody   = 64 << 10
	BodyLimit = 500 * time.Millisecond
)

// Accepts reports whether a response with the given status passes the probe.
func (r HTTPGet) Accepts(status int) bool {
	if len(r.Status) == 0 {
		return status >= 200 && status <= 399
	}
	return slices.Contains(r.Status, status)
}

// Ports is a range of an instance's ports.
type Ports struct {
	Protocol string `json:"protocol"`
	First    int    `json:"first"`
	Count    int    `json:"count"`
}

// Text returns the value of WatchKey. It is empty if there is nothing to watch.
func (w Watch) Text() string {
	if len(w.Probes) == 0 && w.Group == "" {
		return ""
	}
	text, _ := json.Marshal(w) // can't fail for strings and numbers
	return string(text)
}

// ParseWatch parses the value of WatchKey. It returns the zero value if text is empty or malformed.
func ParseWatch(text string) Watch {
	var w Watch
	if json.Unmarshal([]byte(text), &w) != nil {
		return Watch{}
	}
	if w.Interval <= 0 {
		w.Probes = nil
	}
	return w
}
