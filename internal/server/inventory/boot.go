package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// Incus's keys for the start and the shutdown of the server.
const (
	StartPriorityKey   = "boot.autostart.priority"    // instances with a higher number start earlier
	StartDelayKey      = "boot.autostart.delay"       // seconds to wait after this instance has started, before the next one starts
	StopPriorityKey    = "boot.stop.priority"         // instances with a higher number stop earlier
	ShutdownTimeoutKey = "boot.host_shutdown_timeout" // seconds for a clean stop
)

// unset is the value of app.KeyPaused and app.KeyHalted if the instance itself had no value for their key.
const unset = "unset"

// PauseRestarts returns the keys that turn off the automatic restarts of an instance with this configuration, and record its setting.
func PauseRestarts(config map[string]string) map[string]string {
	return map[string]string{renderer.RestartKey: "false", app.KeyPaused: cmp.Or(config[renderer.RestartKey], unset)}
}

// Halt returns the keys that keep an instance from starting when the server boots, and record its setting. config is the result of Given.
func Halt(config map[string]string) map[string]string {
	return map[string]string{BootKey: NoBoot, app.KeyHalted: cmp.Or(config[BootKey], unset)}
}

// ResumeRestarts returns the keys that undo PauseRestarts and Halt, or nil if there is nothing to undo. An empty value removes its key.
func ResumeRestarts(config map[string]string) (keys map[string]string) {
	for tag, key := range map[string]string{app.KeyPaused: renderer.RestartKey, app.KeyHalted: BootKey} {
		if config[tag] == "" {
			continue
		}
		if keys == nil {
			keys = map[string]string{}
		}
		keys[tag], keys[key] = "", config[tag]
		if config[tag] == unset {
			keys[key] = ""
		}
	}
	return keys
}

// Patched returns a copy of config with the given keys. An empty value removes its key, as in Incus.
func Patched(config, keys map[string]string) map[string]string {
	config = maps.Clone(config)
	for key, value := range keys {
		config[key] = value
		if value == "" {
			delete(config, key)
		}
	}
	return config
}

// SpecFor returns a spec as it applies to the instance with a configuration; see app.KeyRestartable.
func SpecFor(spec renderer.Spec, config map[string]string) renderer.Spec {
	if config[app.KeyRestartable] != "" && spec.InPlace.Config[renderer.RestartKey] != "" {
		spec.InPlace.Config = Patched(spec.InPlace.Config, map[string]string{renderer.RestartKey: "true"})
	}
	return spec
}

// OrderOf returns the keys that the provider has derived from upstreams. It leaves out keys that a user has changed since.
func OrderOf(config map[string]string) map[string]string {
	keys := map[string]string{}
	for pair := range strings.SplitSeq(config[app.KeyOrder], ",") {
		if key, value, ok := strings.Cut(pair, "="); ok && value != "" && config[key] == value {
			keys[key] = value
		}
	}
	return keys
}

// OrderTag formats the value of app.KeyOrder.
func OrderTag(keys map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		pairs = append(pairs, key+"="+keys[key])
	}
	return strings.Join(pairs, ",")
}

// IsBootDefault reports whether a key in an instance's configuration has the value that the provider gives it unasked.
func IsBootDefault(config map[string]string, key string) bool {
	switch key {
	case renderer.RestartKey:
		return config[key] == "true"
	case ShutdownTimeoutKey:
		return config[key] == config[app.KeyStopTimeout]
	}
	return renderer.IsBootKey(key) && OrderOf(config)[key] != ""
}
