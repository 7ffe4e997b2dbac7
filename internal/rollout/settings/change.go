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

// Target describes the state that an update in place gives to an existing instance.
type Target struct {
	Want    plan.Rendered // the configuration to write: the same as Planned, or the previous configuration during a rollback
	Planned plan.Rendered // the configuration that the plan asks for
	Version string        // the new version tag; empty to keep the instance's tag
	Boot    boot.Defaults // provides the keys that control how the instance starts and stops
	Volumes []volume.Volume
}

// Put returns the request that updates the instance raw to the target. It preserves the settings that the provider doesn't manage.
func (c Target) Put(raw *incus.Instance) incus.InstancePut {
	// A spec has two sets of keys: spec.InPlace.Config can change on a running instance, and a change of spec.Config normally replaces the instance.
	// SpecFor only adapts the setting for automatic restarts to this instance.
	spec := inventory.SpecFor(c.Want.Spec, raw.Config)
	put := raw.Put()
	// If the provider has suspended the instance, that is, stopped it and changed settings to keep it stopped, Given returns the settings from before.
	put.Config, put.Devices = maps.Clone(inventory.Given(raw)), maps.Clone(put.Devices)

	// Remove the managed keys that the target no longer sets.
	maps.DeleteFunc(put.Config, func(key, _ string) bool {
		_, wanted := spec.InPlace.Config[key]
		// These are the resource limits, and the tags about upstream Apps (the first two), published ports and backups.
		isManaged := app.IsLimit(key) || key == app.KeyUses || key == app.KeyRestores || key == app.KeyPorts || key == app.KeyBackup
		return !wanted && isManaged
	})
	// Remove the user.* and boot keys that the previous apply has set, and the target doesn't. The stop timeout is left to Boot.Keys below.
	for key := range c.Planned.Previous.Config() {
		_, inConfig := spec.Config[key]
		_, inPlaceConfig := spec.InPlace.Config[key]
		isUserOrBootKey := strings.HasPrefix(key, "user.") || renderer.IsBootKey(key)
		if !inPlaceConfig && !inConfig && key != app.KeyStopTimeout && isUserOrBootKey {
			delete(put.Config, key)
		}
	}
	// If the plan sets the key for automatic restarts, remove it first. An update writes it again below. In a rollback, the previous configuration may
	// lack the key, and the instance must then return to the default.
	if _, set := c.Planned.Spec.InPlace.Config[renderer.RestartKey]; set {
		delete(put.Config, renderer.RestartKey)
	}

	// Write the target's keys, and the tags with its hashes and version.
	put.Config = inventory.Patched(put.Config, c.Boot.Keys(spec, put.Config))
	maps.Copy(put.Config, spec.Config)
	if given, set := spec.Config[renderer.RawLXCKey]; set { // raw.lxc: replace the user's lines, but keep those that the provider has added
		put.Config[renderer.RawLXCKey] = renderer.WithConfiguredLXC(raw.Config[renderer.RawLXCKey], given)
	}
	maps.Copy(put.Config, spec.InPlace.Config)
	delete(put.Config, app.KeySuspension) // the instance is no longer suspended
	// Cold is the hash of the settings that need a new instance, and InPlace the hash of the others. A plan detects changes by them.
	put.Config[app.KeySpec], put.Config[app.KeyInPlace] = c.Want.Cold, c.Want.InPlace
	versionIsFromImage := raw.Config[app.KeyOwnVersion] != "" // no argument may change such a version
	if c.Version != "" && !versionIsFromImage {
		put.Config[app.KeyVersion] = c.Version
	}

	// Keep the fence profiles, which the provider attaches in addition to the configured profiles. Through a fence profile, a stack can keep an instance
	// on an offline node from starting again.
	fences := slices.DeleteFunc(slices.Clone(raw.Profiles), func(name string) bool { return !app.IsFence(name) })
	put.Description, put.Profiles = spec.InPlace.Description, append(slices.Clone(spec.Profiles), fences...)

	// Replace the devices of the previous configuration with the planned ones.
	if put.Devices == nil && len(spec.Devices) > 0 {
		put.Devices = map[string]map[string]string{}
	}
	for _, name := range c.Want.Previous.Devices() {
		delete(put.Devices, name) // a profile may provide this device now
	}
	devices := Devices(c.Planned.Spec, c.Volumes)
	container.KeepWithoutIPv6(raw, put.Config, devices) // keeps ipv6.address = none on NICs, because removing it would interrupt the network
	for name, device := range devices {
		devices[name] = app.AdaptDeviceLike(raw.Devices[name], device) // keep what the provider has changed in the existing device, such as mapped owners
	}
	maps.Copy(put.Devices, devices)
	return put
}
