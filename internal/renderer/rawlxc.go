package renderer

import (
	"cmp"
	"slices"
	"strings"
)

// configMarker precedes the lines of raw.lxc that come from the `config` argument. The provider has added the lines before it.
const configMarker = "\n# From the argument config:\n"

// RawLXC returns the value of raw.lxc for a container image. In Incus, an instance's own value hides that of its profiles, so the result
// contains the stop signal, the value of the profiles, and the value in `config`. If lines conflict, LXC uses the last. A signal that the
// user has chosen overrides that of a profile, but a default signal doesn't.
func RawLXC(signal string, chosen bool, fromProfiles, fromConfig string) string {
	halt := SignalConfig(cmp.Or(signal, DefaultStopSignal))
	lines, own := []string{halt}, strings.Split(fromConfig, "\n")
	for line := range strings.SplitSeq(fromProfiles, "\n") {
		if line != "" && !slices.Contains(own, line) { // a repeated mount or ID mapping would apply twice
			lines = append(lines, line)
		}
	}
	if chosen && strings.Contains(fromProfiles, "lxc.signal.halt") {
		lines = append(lines, halt)
	}
	if fromConfig == "" {
		return strings.Join(lines, "\n")
	}
	return strings.Join(lines, "\n") + configMarker + fromConfig
}

// WithConfiguredLXC returns an instance's value of raw.lxc with the lines from `config` replaced. It keeps the lines that RawLXC has added.
func WithConfiguredLXC(value, fromConfig string) string {
	if added, _, found := strings.Cut(value, configMarker); found {
		return added + configMarker + fromConfig
	}
	if fromConfig == "" && strings.HasPrefix(value, SignalConfig("")) {
		return value
	}
	return fromConfig
}
