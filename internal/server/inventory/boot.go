package inventory

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file computes the boot.* config keys with which Incus starts, restarts and stops instances on its own. When the provider overrides such a key
// temporarily, it saves the previous value in a tag (a config key of its own), so that it can restore the value later.

// The Incus config keys that control how instances start and stop when the server boots or shuts down.
const (
	StartPriorityKey   = "boot.autostart.priority"    // instances with a higher number start earlier
	StartDelayKey      = "boot.autostart.delay"       // seconds to wait after this instance has started, before the next one starts
	StopPriorityKey    = "boot.stop.priority"         // instances with a higher number stop earlier
	ShutdownTimeoutKey = "boot.host_shutdown_timeout" // seconds for a clean stop
)

// unset is saved in app.KeyRestartsOff or app.KeyHalted if the overridden key had no value on the instance itself.
const unset = "unset"

// PauseRestarts returns the config changes that turn off an instance's automatic restarts and save the previous setting.
func PauseRestarts(config map[string]string) map[string]string {
	return map[string]string{renderer.RestartKey: "false", app.KeyRestartsOff: cmp.Or(config[renderer.RestartKey], unset)}
}

// Halt returns the config changes that keep an instance from starting when the server boots, and save the previous setting. config must come from
// Given, which returns the configuration without the provider's temporary overrides.
func Halt(config map[string]string) map[string]string {
	return map[string]string{BootKey: NoBoot, app.KeyHalted: cmp.Or(config[BootKey], unset)}
}

// ResumeRestarts returns the config changes that undo PauseRestarts and Halt, or nil if there is nothing to undo. An empty value removes its key.
func ResumeRestarts(config map[string]string) (keys map[string]string) {
	for tag, key := range map[string]string{app.KeyRestartsOff: renderer.RestartKey, app.KeyHalted: BootKey} {
		if config[tag] == "" {
			continue
		}
		if keys == nil {
			keys = map[string]string{}
		}
		keys[tag], keys[key] = "", config[tag] // remove the tag, and restore the value that it saved
		if config[tag] == unset {
			keys[key] = ""
		}
	}
	return keys
}

// Patched returns a copy of config with the changes in keys applied. An empty value removes its key, as in Incus.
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

// SpecFor adapts a spec to the instance with the given config. The tag app.KeyRestartable marks an instance that Incus may restart even though its
// program is allowed to exit. For such an instance, automatic restarts are turned on if the spec has a value for them, whether true or false.
func SpecFor(spec renderer.Spec, config map[string]string) renderer.Spec {
	if config[app.KeyRestartable] != "" && spec.InPlace.Config[renderer.RestartKey] != "" {
		spec.InPlace.Config = Patched(spec.InPlace.Config, map[string]string{renderer.RestartKey: "true"})
	}
	return spec
}

// OrderOf returns the boot order keys that the provider has derived from the App's upstreams and recorded in app.KeyOrder. It leaves out keys that a
// user has changed since.
func OrderOf(config map[string]string) map[string]string {
	keys := map[string]string{}
	for pair := range strings.SplitSeq(config[app.KeyOrder], ",") {
		if key, value, ok := strings.Cut(pair, "="); ok && value != "" && config[key] == value {
			keys[key] = value
		}
	}
	return keys
}

// OrderTag encodes boot order keys as the value of app.KeyOrder.
func OrderTag(keys map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		pairs = append(pairs, key+"="+keys[key])
	}
	return strings.Join(pairs, ",")
}

// IsBootDefault reports whether a key in an instance's config has the value that the provider sets by default.
func IsBootDefault(config map[string]string, key string) bool {
	switch key {
	case renderer.RestartKey:
		return config[key] == "true"
	case ShutdownTimeoutKey:
		return config[key] == config[app.KeyStopTimeout]
	}
	return renderer.IsBootKey(key) && OrderOf(config)[key] != ""
}
