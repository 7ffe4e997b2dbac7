package boot

import (
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Defaults chooses values for the boot.* keys that the user has not set. These values are not part of the hashes that a plan compares, so they never
// cause a change.
type Defaults struct {
	CanAutorestart        bool              // the server supports boot.autorestart: Incus 6.0.2 or later, except 6.1 to 6.4
	AllowsShutdownTimeout bool              // the project allows boot.host_shutdown_timeout
	Profiles              map[string]string // the configuration that the App's profiles provide
}

// Restart returns the value of boot.autorestart (renderer.RestartKey) for an active instance. The user's value wins, and the default is "true".
// Without a value in spec, it returns "" if a profile sets the key or the server does not support it.
//
// spec.InPlace.Config holds the keys that can change on an existing instance, such as the one from the argument `restart`. A change of spec.Config
// replaces the instance.
func (d Defaults) Restart(spec renderer.Spec) string {
	for _, config := range []map[string]string{spec.InPlace.Config, spec.Config} {
		if value, set := config[renderer.RestartKey]; set {
			return value
		}
	}
	if !d.CanAutorestart || d.Profiles[renderer.RestartKey] != "" {
		return ""
	}
	return "true"
}

// Keys returns the boot keys to write on an instance. previous is the current configuration of that instance, or of the instance that it replaces. An
// empty value in the result removes its key.
func (d Defaults) Keys(spec renderer.Spec, previous map[string]string) map[string]string {
	// Derive the timeout for a shutdown of the host from the argument stop_timeout, which the tag app.KeyStopTimeout records. First remove the
	// value that the provider derived earlier.
	keys := map[string]string{}
	if inventory.IsBootDefault(previous, inventory.ShutdownTimeoutKey) {
		keys[inventory.ShutdownTimeoutKey] = ""
	}
	keys[app.KeyStopTimeout] = spec.InPlace.Config[app.KeyStopTimeout]
	if timeout := keys[app.KeyStopTimeout]; timeout != "" && d.AllowsShutdownTimeout {
		keys[inventory.ShutdownTimeoutKey] = timeout
	}

	// Keep the boot order that UpdateOrder derived, except for keys that the user or a profile now sets.
	order := inventory.OrderOf(previous)
	for key := range order {
		if _, set := spec.Config[key]; set || d.Profiles[key] != "" {
			keys[key] = ""
			delete(order, key)
		}
	}
	maps.Copy(keys, order)
	keys[app.KeyOrder] = inventory.OrderTag(order) // records the derived keys, to tell them apart from the user's

	// Leave a value of boot.autorestart that was set by hand, unless the argument `restart` is set.
	restartIsDefault := previous[renderer.RestartKey] == "" || inventory.IsBootDefault(previous, renderer.RestartKey)
	if restartIsDefault || spec.InPlace.Config[renderer.RestartKey] != "" {
		keys[renderer.RestartKey] = d.Restart(spec)
	}

	// Never overwrite a key that the user has set.
	maps.DeleteFunc(keys, func(key, _ string) bool {
		_, set := spec.Config[key]
		return set
	})
	return keys
}
