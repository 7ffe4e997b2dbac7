package plan

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/launcher"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Rendered is the spec of one replica, with hashes that detect changes.
type Rendered struct {
	Replica  app.Replica
	Spec     renderer.Spec
	Cold     string // hash of all settings whose change replaces the instance
	InPlace  string // hash of everything that is updated in place
	Previous *Previous

	identity map[string]string // see IdentityConfig
	kind     renderer.Renderer
	app      renderer.App // with the overrides of the replica

	beforeCluster string   // see coldBeforeCluster
	spellings     []string // see DesiredState.Spellings
}

// Render renders all replicas. The hashes don't depend on an instance's name, node or generation.
func Render(r renderer.Renderer, s DesiredState) (map[string]Rendered, error) {
	all := map[string]Rendered{}
	for _, replica := range s.ReplicaList() {
		a := s.AppOf(replica.Key)
		spec, err := r.Desired(a, app.Identity{App: s.App.Name, Replica: replica.Key})
		if err == nil {
			err = spec.AddSecrets(r.Type(), a)
		}
		if err != nil {
			return nil, fmt.Errorf("replica %q of App %q: %w", replica.Key, s.App.Name, err)
		}
		if s.App.Floating != nil {
			spec.Config[app.KeyFloating] = inventory.FloatingTag(*s.App.Floating)
		}
		_, perGeneration := r.(renderer.Clustered)
		addVolumes(&spec, s, replica.Key, perGeneration)
		spec.PlaceFiles(a)
		if a.StableName && r.Type().Class.Atomic() && len(exclusiveOf(a)) == 0 {
			spec.Config[app.KeyStableName] = "true" // changes the hash, because only a new instance gets a new name
		}
		if len(a.Upstreams) > 0 {
			spec.InPlace.Config[app.KeyUses] = app.UsesTag(a.Uses())
		}
		if len(a.Ports) > 0 {
			spec.InPlace.Config[app.KeyPorts] = app.PortsTag(a.Ports)
		}
		if owned := a.Owned(); len(owned) > 0 {
			spec.InPlace.Config[app.KeyRestores] = strings.Join(owned, ",")
		}
		if a.Backup.To != "" {
			spec.InPlace.Config[app.KeyBackup] = app.BackupTag{Backup: a.Backup, Image: a.Image, Source: SourceOf(r, a)}.Text()
		}
		if r.Type().TracksReplicas() {
			spec.InPlace.Binding = renderer.BindingOf(a)
		}
		// The hash leaves out the version, which may be unknown until the image has been read.
		cold := spec.ColdHash(s.App.Image, "")
		beforeCluster := coldBeforeCluster(s.App, spec)
		spec.Reveal(a)
		all[replica.Key] = Rendered{
			Replica: replica, Spec: spec, Cold: cold, InPlace: spec.InPlaceHash(),
			identity: IdentityConfig(r, app.Identity{}), kind: r, app: a, spellings: s.Spellings, beforeCluster: beforeCluster,
		}
	}
	return all, nil
}

// coldBeforeCluster returns the hash that a service had before its server became a cluster. That adds only a key which Incus can set in place.
// It is empty for any other App.
func coldBeforeCluster(a renderer.App, spec renderer.Spec) string {
	if !a.IsService() || spec.Config["cluster.evacuate"] == "" {
		return ""
	}
	spec.Config = inventory.Patched(spec.Config, map[string]string{"cluster.evacuate": ""})
	return spec.ColdHash(a.Image, "")
}

// SourceOf returns how an agent backs up an App whose instances form a cluster; nil for any other App. Its Volume is empty if no volume has the data.
func SourceOf(r renderer.Renderer, a renderer.App) *app.Source {
	seeder, ok := r.(renderer.Seeder)
	if class, _ := ClassOf(r, a); !ok || !class.AllowsRolling() {
		return nil
	}

	data := seeder.Source(a)
	source := &app.Source{Command: data.Command, Environment: data.Environment, Passes: data.Passes}
	if v, there := a.VolumeAt(data.Path); there {
		source.Volume = v.Name
		if data.Logs != "" {
			source.Logs = strings.TrimPrefix(path.Join(data.Path, data.Logs), path.Clean(v.Path)+"/")
		}
	}
	return source
}

// RenderChange is like Render, and compares each replica with the previous configuration, if that is known.
func RenderChange(r renderer.Renderer, want Request) (map[string]Rendered, error) {
	all, err := Render(r, want.DesiredState)
	if err == nil && want.Prior.Config != nil {
		addPrevious(r, *want.Prior.Config, want.DesiredState, all)
	}
	return all, err
}

// IdentityConfig returns the environment variables that tell an instance its identity, as Incus configuration keys.
// The App type can add its own variables.
func IdentityConfig(r renderer.Renderer, id app.Identity) map[string]string {
	variables := id.Environment()
	if injector, ok := r.(renderer.Injector); ok {
		maps.Copy(variables, injector.Inject(id))
	}
	config := map[string]string{}
	for name, value := range variables {
		config["environment."+name] = value
	}
	return config
}

// FindDrift records changes made outside Terraform in the Drift and Added fields of each active or candidate instance.
func FindDrift(a inventory.App, rendered map[string]Rendered) {
	Recognize(a, rendered)
	wrongPorts := a.WithWrongPorts()
	for key, replica := range a.Replicas {
		want, wanted := rendered[key]
		if !wanted {
			continue
		}
		for _, i := range []*inventory.Instance{replica.Active, replica.Candidate} {
			if i == nil {
				continue
			}
			i.Drift, i.Added = nil, nil
			if i.Tags.Spec == want.Cold {
				i.Drift, i.Added = drift(i, inventory.SpecFor(want.Spec, i.Config)), added(i, want)
			}
			// An apply was interrupted before the stop, or a user has started the instance since. Beside an old instance, it waits for its commit.
			if i.Tags.Spec == want.Cold && i.RestartsPaused && i.Running() && len(replica.Retired) == 0 {
				i.Drift = slices.Sorted(slices.Values(append(i.Drift, renderer.RestartKey)))
			}
			if i == replica.Active && i.Config[app.KeyPendingReturn] != "" { // an apply must finish the return
				i.Drift = append(i.Drift, app.KeyPendingReturn)
			}
			isStillHeld := i == replica.Active && i.MayLackClients()
			if slices.Contains(wrongPorts, i) || i.LacksRules || isStillHeld {
				i.Drift = append(i.Drift, "ports")
			}
			for _, tag := range i.Invalid {
				i.Drift = append(i.Drift, tag.Key)
			}
			i.Interrupted = len(i.Drift) > 0 && a.WasInterrupted()
		}
	}
}

// drift lists the settings in which an instance differs from its spec. Extra configuration keys count only if they are resource limits.
func drift(i *inventory.Instance, want renderer.Spec) []string {
	var keys []string
	for _, config := range []map[string]string{want.Config, want.InPlace.Config} {
		for key, value := range config {
			if key == renderer.RawLXCKey {
				value = renderer.WithConfiguredLXC(i.Config[key], value)
			}
			held := i.Tags.Phase == app.Candidate && (key == renderer.RestartKey || key == inventory.BootKey) // off until the promotion
			changedWhileHalted := key == app.KeyBackup && i.Config[app.KeyHaltedBackup] != ""
			if i.Config[key] != value && !held && !changedWhileHalted {
				keys = append(keys, key)
			}
		}
	}
	for key := range i.Config {
		if _, wanted := want.InPlace.Config[key]; !wanted && app.IsLimit(key) {
			keys = append(keys, key)
		}
	}
	for name, device := range want.Devices {
		if !sameDevice(i.OwnDevices[name], device) {
			keys = append(keys, "device "+name)
		}
	}
	if i.Config[app.KeyBinding] != want.InPlace.Binding && i.Tags.InPlace == want.InPlaceHash() {
		keys = append(keys, app.KeyBinding)
	}
	if i.WasSuspended() {
		keys = append(keys, app.KeySuspension)
	}
	if i.Description != want.InPlace.Description {
		keys = append(keys, "description")
	}
	if !slices.Equal(i.Profiles, want.Profiles) {
		keys = append(keys, "profiles")
	}
	slices.Sort(keys)
	return keys
}

// sameDevice reports whether a device matches the configuration. A disk's pool and source count only if they are configured.
func sameDevice(have, want map[string]string) bool {
	have = app.CanonicalDevice(app.DeviceAsWritten(have))
	for _, key := range []string{"pool", "source"} {
		if _, given := want[key]; !given && want["type"] == "disk" {
			delete(have, key)
		}
	}
	if _, given := want["ipv6.address"]; !given && have["ipv6.address"] == "none" { // the provider sets "none" for container images
		delete(have, "ipv6.address")
	}
	return maps.Equal(have, app.CanonicalDevice(want))
}

// added returns the names of the devices and configuration keys that were added outside Terraform. It ignores keys that Incus sets. It
// also ignores user.* keys, because a new instance inherits them.
func added(i *inventory.Instance, want Rendered) []string {
	var names []string
	for name, device := range i.OwnDevices {
		if device[app.KeyPartOf] == "" {
			names = append(names, "device "+name)
		}
	}
	for key := range i.Config {
		lines, _ := renderer.CutPortFilter(i.Config[key])
		if key == renderer.RawLXCKey && (lines == "" || strings.HasPrefix(lines, renderer.SignalConfig(""))) {
			continue
		}
		if _, set := want.Spec.InPlace.Config[key]; set || inventory.IsBootDefault(i.Config, key) {
			continue
		}
		prefix, _, _ := strings.Cut(key, ".")
		if (prefix == "environment" && i.HasImageVariables()) || (key == renderer.HomeKey && want.Spec.Container.NamesUser()) {
			continue
		}
		if key == launcher.Key || want.Spec.SetsForService(key) || slices.Contains(strings.Fields(i.Config[app.KeyImageVariables]), key) {
			continue
		}
		if _, identity := want.identity[key]; identity || renderer.IsReservedVariable(key) {
			continue
		}
		if !slices.Contains([]string{"user", "limits", "volatile", "image", "oci"}, prefix) {
			names = append(names, key)
		}
	}
	slices.Sort(names)
	return want.without(names)
}

// without filters a list such as Instance.Added, dropping the devices and configuration keys that r.Spec sets.
func (r Rendered) without(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, key := r.Spec.Config[name]
		_, device := r.Spec.Devices[strings.TrimPrefix(name, "device ")]
		return key || device
	})
}
