package settings

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/container"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/boot"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/volume"
)

// Target describes the result of an update in place.
type Target struct {
	Want    plan.Rendered // what to write: Planned, or in a rollback the previous configuration
	Planned plan.Rendered
	Version string // empty to keep the instance's
	Boot    boot.Defaults
	Volumes []volume.Volume
}

// Put returns the request that changes an instance. It preserves unrelated settings.
func (c Target) Put(raw *incus.Instance) incus.InstancePut {
	spec := inventory.SpecFor(c.Want.Spec, raw.Config)
	put := raw.Put()
	put.Config, put.Devices = maps.Clone(inventory.Given(raw)), maps.Clone(put.Devices)
	maps.DeleteFunc(put.Config, func(key, _ string) bool {
		_, wanted := spec.InPlace.Config[key]
		return !wanted && (app.IsLimit(key) || key == app.KeyUses || key == app.KeyRestores || key == app.KeyPorts || key == app.KeyBackup)
	})
	for key := range c.Planned.Previous.Config() { // user.* and boot.* keys that the App no longer sets
		_, cold := spec.Config[key]
		if _, wanted := spec.InPlace.Config[key]; !wanted && !cold && key != app.KeyStopTimeout &&
			(strings.HasPrefix(key, "user.") || renderer.IsBootKey(key)) {
			delete(put.Config, key)
		}
	}
	if _, set := c.Planned.Spec.InPlace.Config[renderer.RestartKey]; set {
		delete(put.Config, renderer.RestartKey) // a rollback returns to the default
	}
	put.Config = inventory.Patched(put.Config, c.Boot.Keys(spec, put.Config))
	maps.Copy(put.Config, spec.Config)
	if given, set := spec.Config[renderer.SignalKey]; set {
		put.Config[renderer.SignalKey] = renderer.WithConfiguredLXC(raw.Config[renderer.SignalKey], given)
	}
	maps.Copy(put.Config, spec.InPlace.Config)
	delete(put.Config, app.KeyHeld) // the instance is no longer suspended
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = c.Want.Cold, c.Want.InPlace
	if c.Version != "" && raw.Config[app.KeyOwnVersion] == "" {
		put.Config[app.KeyVersion] = c.Version
	}
	fences := slices.DeleteFunc(slices.Clone(raw.Profiles), func(name string) bool { return !app.IsFence(name) })
	put.Description, put.Profiles = spec.InPlace.Description, append(slices.Clone(spec.Profiles), fences...)
	if put.Devices == nil && len(spec.Devices) > 0 {
		put.Devices = map[string]map[string]string{}
	}
	for _, name := range c.Want.Previous.Devices() {
		delete(put.Devices, name) // a profile may provide this device now
	}
	all := Devices(c.Planned.Spec, c.Volumes)
	container.KeepWithoutIPv6(raw, put.Config, all)
	for name, device := range all {
		all[name] = app.AdaptedLike(raw.Devices[name], device)
	}
	maps.Copy(put.Devices, all)
	return put
}
