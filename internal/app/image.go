package app

import (
	"cmp"
	"time"
)

// ImageConfig describes how the software of a container image runs.
// The names of its fields are part of Format; see KeyImageConfig.
type ImageConfig struct {
	Digest     string // of the manifest or index that the image's name referred to, "sha256:…"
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
	Layers     []string // digests of the layers, lowest first

	// Created is the date that the image claims; zero for none. It is not in the JSON, whose hash identifies a build.
	Created time.Time `json:"-"`
	// OddVariables has the entries of its ENV that Docker accepts and Incus doesn't: those with a line break, or without "=". Each is cut to its name.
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

// Timing says how often an instance checks itself between two applies, and when it is unhealthy. Each field is 0 for the default.
// Its JSON names are part of Format.
type Timing struct {
	Interval      time.Duration `json:"interval,omitempty"`
	Retries       int           `json:"retries,omitempty"`
	StartPeriod   time.Duration `json:"start_period,omitempty"`
	StartInterval time.Duration `json:"start_interval,omitempty"`
}

// Or fills the empty fields of t from another Timing.
func (t Timing) Or(other Timing) Timing {
	return Timing{
		Interval: cmp.Or(t.Interval, other.Interval), Retries: cmp.Or(t.Retries, other.Retries),
		StartPeriod: cmp.Or(t.StartPeriod, other.StartPeriod), StartInterval: cmp.Or(t.StartInterval, other.StartInterval),
	}
}
