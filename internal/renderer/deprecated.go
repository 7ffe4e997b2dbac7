package renderer

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file has the names and the hashes of format 0.

// DeprecatedSecretsPath is the former SecretsPath. Instances get their secrets in both folders.
const DeprecatedSecretsPath = "/etc/homelabops/secrets/"

// addDeprecatedSecret adds a copy of a secret under DeprecatedSecretsPath, unless the user has a file there.
func (s *Spec) addDeprecatedSecret(name string, f File) {
	f.Path = DeprecatedSecretsPath + name
	_ = s.AddFiles(f) // fails only if the path is taken
}

// NeededFiles returns the files that an instance must see. It leaves out the copies of secrets, which a user's disk may cover.
func (s Spec) NeededFiles() []File {
	return slices.DeleteFunc(slices.Concat(s.Files, s.InPlace.Files), isDeprecatedSecret)
}

func isDeprecatedSecret(f File) bool {
	return f.Secret && strings.HasPrefix(f.Path, DeprecatedSecretsPath)
}

// Format0Renderer is a Renderer that generated other files or settings in format 0.
type Format0Renderer interface {
	// Format0 changes a Spec into the Spec that the App had in format 0. It may change the maps and the file lists of spec.
	Format0(a App, spec *Spec)
}

// Format0Spec returns the Spec that an App had in format 0, given its present Spec.
func Format0Spec(r Renderer, a App, s Spec) Spec {
	s.Config, s.InPlace.Config = maps.Clone(s.Config), maps.Clone(s.InPlace.Config)
	s.Files, s.InPlace.Files = slices.Clone(s.Files), slices.Clone(s.InPlace.Files)
	s.Container = a.Container // App types had no settings for containers
	delete(s.InPlace.Config, app.KeyUses)
	if former, ok := r.(Format0Renderer); ok {
		former.Format0(a, &s)
	}
	return s
}

// Format0Hashes returns the hashes that format 0 stored for a result of Format0Spec, with the prefix app.Format0Hash.
func (s Spec) Format0Hashes(image string) (cold, inPlace string) {
	parts := s.coldParts(image, "")
	parts["devices"] = canonicalMap(s.Devices) // addresses were hashed as written
	return app.Format0Hash + hash(parts), app.Format0Hash + s.InPlaceHash()
}
