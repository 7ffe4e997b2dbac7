package plan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// Previous describes a replica's previous configuration. Plans compare against it to work out what has changed.
type Previous struct {
	Cold         string   // hash of the previous image and configuration
	Upgraded     string   // hash of the new image with the previous configuration
	Reconfigured string   // hash of the previous image with the new configuration
	Image        string   // previous image reference
	Parts        []string // changed settings that need a new instance

	spec     renderer.Spec
	variants [3]Rendered // the replica with the hashes Cold, Upgraded and Reconfigured
}

// addPrevious sets Previous on each replica. It does nothing if the previous App can't be rendered any more.
func addPrevious(r renderer.Renderer, before, s DesiredState, rendered map[string]Rendered) {
	upgraded, reconfigured := before, s
	upgraded.App.Image, upgraded.App.Version = s.App.Image, s.App.Version
	reconfigured.App.Image, reconfigured.App.Version = before.App.Image, before.App.Version
	var all [3]map[string]Rendered
	for n, one := range []DesiredState{before, upgraded, reconfigured} {
		var err error
		if all[n], err = Render(r, one); err != nil {
			return
		}
	}
	for key, now := range rendered {
		was, ok := all[0][key]
		if !ok {
			continue
		}
		now.Previous = &Previous{
			Cold: was.Cold, Upgraded: all[1][key].Cold, Reconfigured: all[2][key].Cold,
			Image: before.App.Image, Parts: changedParts(all[1][key].Spec, now.Spec),
			spec: was.Spec, variants: [3]Rendered{was, all[1][key], all[2][key]},
		}
		rendered[key] = now
	}
}

// Rendered returns the replica as the previous apply rendered it.
func (p *Previous) Rendered() Rendered { return p.variants[0] }

// Devices returns the device names in the previous configuration.
func (p *Previous) Devices() []string {
	if p == nil {
		return nil
	}
	return slices.Sorted(maps.Keys(p.spec.Devices))
}

// Config returns the instance configuration that the previous apply set; nil if it is unknown.
func (p *Previous) Config() map[string]string {
	if p == nil {
		return nil
	}
	return merged(p.spec.Config, p.spec.InPlace.Config)
}

// runs reports whether an instance already runs this spec and so needs no replacement. A device change is ignored if the instance already has
// the desired device, for example from a profile. Changes of boot.* keys are ignored too, because Incus reads them only when it needs them.
func (r Rendered) runs(i *inventory.Instance) bool {
	if r.joinsCluster(i) {
		return true
	}
	was := r.Previous
	if i.Tags.Spec == r.Cold || was == nil || i.Tags.Spec != was.Cold {
		return i.Tags.Spec == r.Cold
	}
	spec := was.spec
	spec.Devices, spec.Config = r.Spec.Devices, maps.Clone(spec.Config)
	if r.changesSecrets() {
		spec.Secrets = r.Spec.Secrets
	}
	maps.DeleteFunc(spec.Config, func(key, _ string) bool { return renderer.IsBootKey(key) })
	for key, value := range r.Spec.Config {
		if renderer.IsBootKey(key) {
			spec.Config[key] = value
		}
	}
	if spec.ColdHash(was.Image, "") != r.Cold {
		return false // more than devices, secrets and boot.* keys changed
	}
	for _, name := range keysOf(was.spec.Devices, r.Spec.Devices) {
		device, named := r.Spec.Devices[name]
		if !named {
			device = i.Defaults[name]
		}
		if !sameDevice(was.spec.Devices[name], device) && !sameDevice(i.Devices[name], device) {
			return false
		}
	}
	return true
}

// changesSecrets reports whether the secrets have a new version, which the replica takes while it runs.
func (r Rendered) changesSecrets() bool {
	changer, isChanger := r.kind.(renderer.SecretChanger)
	return isChanger && r.Previous != nil && r.Previous.spec.Secrets != r.Spec.Secrets && changer.ChangesSecrets(r.app)
}

// ChangesSecrets reports whether the running cluster gets new secrets; see renderer.SecretChanger.
func (p Plan) ChangesSecrets() bool {
	return !p.Forming && slices.ContainsFunc(p.Tasks, func(t Task) bool { return t.Current != nil && p.Rendered[t.Replica.Key].changesSecrets() })
}

// joinsCluster reports whether an instance only lacks what a service needs on a cluster.
func (r Rendered) joinsCluster(i *inventory.Instance) bool {
	return r.beforeCluster != "" && i.Tags.Spec == r.beforeCluster
}

// loaded reports whether an instance already has the desired files, because it runs the previous configuration and no file has changed.
func (r Rendered) loaded(i *inventory.Instance) bool {
	was := r.Previous
	return was != nil && i.Tags.InPlace == was.spec.InPlaceHash() && slices.Equal(was.spec.InPlace.Files, r.Spec.InPlace.Files) &&
		was.spec.InPlace.Binding == r.Spec.InPlace.Binding
}

// changes says why an instance is replaced: it names what has changed since the previous configuration.
func (r Rendered) changes(image string) string {
	var parts []string
	if was := r.Previous; was != nil {
		if was.Image != image {
			parts = append(parts, "image")
		}
		parts = append(parts, was.Parts...)
	}
	if len(parts) == 0 {
		return "image, version or configuration changed"
	}
	return strings.Join(parts, ", ") + " changed"
}

// changedParts names the changed settings that need a new instance. It leaves out their values, which may be secret.
func changedParts(a, b renderer.Spec) []string {
	var parts []string
	for _, key := range keysOf(a.Config, b.Config) {
		if a.Config[key] != b.Config[key] {
			parts = append(parts, strings.Replace(key, app.KeyStableName, "stable_name", 1))
		}
	}
	for _, name := range keysOf(a.Devices, b.Devices) {
		if !maps.Equal(app.CanonicalDevice(a.Devices[name]), app.CanonicalDevice(b.Devices[name])) {
			parts = append(parts, "device "+name)
		}
	}
	if !slices.Equal(a.Profiles, b.Profiles) {
		parts = append(parts, "profiles")
	}
	parts = append(parts, a.Container.Differences(b.Container)...)
	files := func(s renderer.Spec) map[string]renderer.File {
		byPath := map[string]renderer.File{}
		for _, f := range s.Files {
			if f.Mode = f.Permissions(); !f.Secret {
				byPath[f.Path] = f
			}
		}
		return byPath
	}
	was, is := files(a), files(b)
	for _, path := range keysOf(was, is) {
		if was[path] != is[path] {
			parts = append(parts, "file "+path)
		}
	}
	if a.Secrets != b.Secrets {
		parts = append(parts, "secrets_wo_version")
	}
	return parts
}

// keysOf returns the keys of both maps, sorted.
func keysOf[V any](a, b map[string]V) []string {
	both := map[string]bool{}
	for key := range a {
		both[key] = true
	}
	for key := range b {
		both[key] = true
	}
	return slices.Sorted(maps.Keys(both))
}

// changesBoth reports whether the update changes both the image and the configuration of an instance. If the instance matches none of the
// hashes in r.Previous, its configuration is assumed to change.
func (r Rendered) changesBoth(i *inventory.Instance, fingerprint string) bool {
	was := r.Previous
	if was == nil || i == nil || was.Upgraded == r.Cold {
		return false
	}
	switch i.Tags.Spec {
	case was.Upgraded, was.Reconfigured:
		return false
	case was.Cold:
		return was.Cold != was.Upgraded
	}
	return fingerprint != "" && i.Tags.Image != "" && i.Tags.Image != fingerprint
}

// twoChanges returns the reason to refuse a plan that changes image and configuration at once, or "" if the plan is allowed. The rule applies
// only to clusters that replicate data, such as PostgreSQL or etcd.
func (p *Plan) twoChanges(s Request) string {
	if !p.Class.Peers() {
		return ""
	}
	for _, t := range p.Tasks {
		want := p.Rendered[t.Replica.Key]
		if t.Action != Replace || !want.changesBoth(t.Current, s.Expected.Fingerprint) {
			continue
		}
		images := want.Previous.Image + " → " + s.App.Image
		if want.Previous.Image == s.App.Image {
			images = t.Current.Name + " does not run " + s.App.Image
		}
		return fmt.Sprintf("image (%s) and configuration (%s) can't change in the same apply for this App type. "+
			"Apply image = %q alone first, then the other changes. If the new image needs the other changes, apply those first",
			images, strings.Join(want.Previous.Parts, ", "), s.App.Image)
	}
	return ""
}
