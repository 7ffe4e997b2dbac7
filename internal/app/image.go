package app

import (
	"cmp"
	"slices"
	"time"
)

// ImageConfig is the configuration of an OCI container image, which describes how its software runs. It is stored as JSON in the tag KeyImageConfig,
// so its field names must not change.
type ImageConfig struct {
	Digest     string // digest of the manifest or index that the image's name referred to, "sha256:…"
	Entrypoint []string
	Command    []string
	Env        map[string]string
	User       string // as the image's author wrote it, such as "postgres" or "472:0"
	WorkingDir string
	StopSignal string       // such as "SIGQUIT"; empty if the image has none
	Health     *ImageHealth // nil if the image has no health check, or has turned it off
	TCPPorts   []int        // exposed ports, lowest first
	Volumes    []string     // clean, absolute paths, sorted
	Labels     map[string]string
	Layers     []string // digests of the layers, base layer first

	// Created is the creation date that the image declares, or zero. It is left out of the JSON, because the hash of the JSON identifies a build.
	Created time.Time `json:"-"`
	// OddVariables names the ENV entries that Docker accepts but Incus rejects: those that contain a line break or lack "=".
	OddVariables []string `json:"-"`
	// HasOddZstd is set if a layer has Docker's unofficial media type for zstd.
	HasOddZstd bool `json:"-"`
}

// ImageHealth is the HEALTHCHECK of a container image.
type ImageHealth struct {
	Command []string      // a check in shell form begins with the image's shell
	Timeout time.Duration // 0 if the image has none
	Timing
}

// Timing holds the schedule of the health checks that an instance runs on itself between applies, and the point at which it counts as unhealthy. The
// fields correspond to the options of Docker's HEALTHCHECK, and 0 selects the default. Its JSON is stored in tags, and must stay compatible.
type Timing struct {
	Interval      time.Duration `json:"interval,omitempty"`
	Retries       int           `json:"retries,omitempty"`
	StartPeriod   time.Duration `json:"start_period,omitempty"`
	StartInterval time.Duration `json:"start_interval,omitempty"`
}

// Or returns t with each zero field replaced by the value from other.
func (t Timing) Or(other Timing) Timing {
	return Timing{
		Interval: cmp.Or(t.Interval, other.Interval), Retries: cmp.Or(t.Retries, other.Retries),
		StartPeriod: cmp.Or(t.StartPeriod, other.StartPeriod), StartInterval: cmp.Or(t.StartInterval, other.StartInterval),
	}
}

// EntrypointWordsIn returns the length of the image's entrypoint if a command line begins with it, and otherwise 0. c may be nil.
func (c *ImageConfig) EntrypointWordsIn(command []string) int {
	if c == nil || len(command) < len(c.Entrypoint) || !slices.Equal(command[:len(c.Entrypoint)], c.Entrypoint) {
		return 0
	}
	return len(c.Entrypoint)
}
