package boot

import (
	"maps"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Defaults decides the boot.* keys that the user hasn't set. They are not part of any hash, so they never cause a change.
type Defaults struct {
	Restarts        bool              // the server knows boot.autorestart: Incus 6.0.2 or later, except 6.1 to 6.4
	ShutdownTimeout bool              // the project allows boot.host_shutdown_timeout
	Profiles        map[string]string // the configuration that the App's profiles provide
}

// Restart returns the value of renderer.RestartKey for an instance in service. It is empty if a profile decides, or the server lacks the key.
func (d Defaults) Restart(spec renderer.Spec) string {
	for _, config := range []map[string]string{spec.InPlace.Config, spec.Config} {
		if value, set := config[renderer.RestartKey]; set {
			return value
		}
	}
	if !d.Restarts || d.Profiles[renderer.RestartKey] != "" {
		return ""
	}
	return "true"
}

// Keys returns the keys to write on an instance that has the configuration was, or that replaces an instance with it. They keep the order
// that the provider has derived, unless the user now sets its keys. An empty value removes its key.
func (d Defaults) Keys(spec renderer.Spec, was map[string]string) map[string]string {
	keys := map[string]string{}
	if inventory.IsBootDefault(was, inventory.ShutdownTimeoutKey) {
		keys[inventory.ShutdownTimeoutKey] = ""
	}
	keys[app.KeyStopTimeout] = spec.InPlace.Config[app.KeyStopTimeout]
	if timeout := keys[app.KeyStopTimeout]; timeout != "" && d.ShutdownTimeout {
		keys[inventory.ShutdownTimeoutKey] = timeout
	}
	order := inventory.OrderOf(was)
	for key := range order {
		if _, set := spec.Config[key]; set || d.Profiles[key] != "" {
			keys[key] = ""
			delete(order, key)
		}
	}
	maps.Copy(keys, order)
	keys[app.KeyOrder] = inventory.OrderTag(order)
	if was[renderer.RestartKey] == "" || inventory.IsBootDefault(was, renderer.RestartKey) || spec.InPlace.Config[renderer.RestartKey] != "" {
		keys[renderer.RestartKey] = d.Restart(spec)
	}
	maps.DeleteFunc(keys, func(key, _ string) bool {
		_, set := spec.Config[key]
		return set
	})
	return keys
}
