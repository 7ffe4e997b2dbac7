package launcher

import (
	"encoding/json"
	"slices"
	"time"
)

// WatchKey is the tag with a Watch as JSON. Unlike the Settings, it reaches an instance that runs.
const WatchKey = "user.homelab-ops.watch"

// Watch says how an instance checks itself between two applies. The JSON names in this file are part of app.Format.
type Watch struct {
	Probes        []Probe       `json:"probes,omitempty"` // all must pass; empty for no check
	Interval      time.Duration `json:"interval,omitempty"`
	Timeout       time.Duration `json:"timeout,omitempty"`
	Retries       int           `json:"retries,omitempty"`
	StartPeriod   time.Duration `json:"start_period,omitempty"`
	StartInterval time.Duration `json:"start_interval,omitempty"` // 0 unless the check has one
	// Group is the same for all replicas of an App. It is empty if the App has only one.
	Group string `json:"group,omitempty"`

	// An instance gets the rest only when its rollout is committed. Until then, the health gate must see it as it is.

	// Restart is how long an unhealthy program may take to end before its restart; 0 for no restart.
	Restart time.Duration `json:"restart,omitempty"`
	// Ports are the published ones. While the instance is not ready, it hands their connections over to another replica.
	Ports []Ports `json:"ports,omitempty"`
}

// Probe is one test of a health check. Only one of its fields is set.
type Probe struct {
	Command []string `json:"command,omitempty"`
	// Healthcheck stands for Settings.Healthcheck.
	Healthcheck bool     `json:"healthcheck,omitempty"`
	Listens     int      `json:"listens,omitempty"` // a TCP port
	Get         *HTTPGet `json:"get,omitempty"`
}

// HTTPGet is an HTTP request, with the answers that pass.
type HTTPGet struct {
	Port   int    `json:"port"`
	Target string `json:"target"`           // the path and the query, escaped
	Host   string `json:"host,omitempty"`   // empty for the address of the instance
	Status []int  `json:"status,omitempty"` // empty for 200 to 399
	// Loopback sends it to 127.0.0.1, for software that listens only there.
	Loopback bool `json:"loopback,omitempty"`
}

// An HTTP check fails if the body is cut off within these limits. Beyond them, it may be a stream.
const (
	MaxBody   = 64 << 10
	BodyLimit = 500 * time.Millisecond
)

// Accepts reports whether a status passes.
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

// ParseWatch reads the value of WatchKey. It returns the zero value for any other text.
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
