package renderer

import (
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// This file keeps instances working that were created in format 0, the first version of the data that the provider stores (see app.Format).
//
// The provider detects changes by comparing the hashes of an App's Spec with the hashes stored on its instances. Format 0 generated slightly different
// Specs, so to recognize an unchanged App, this file reconstructs the old Spec and its hashes.

// DeprecatedSecretsPath is the former value of SecretsPath. Instances get their secrets in both folders.
const DeprecatedSecretsPath = "/etc/homelabops/secrets/"

// addDeprecatedSecret adds a copy of a secret under DeprecatedSecretsPath, unless the user has a file there.
func (s *Spec) addDeprecatedSecret(name string, f File) {
	f.Path = DeprecatedSecretsPath + name
	_ = s.AddFiles(f) // fails only if the path is taken
}

// NeededFiles returns the files that must be visible in an instance. It leaves out the copies of secrets in DeprecatedSecretsPath, which a user's disk is
// allowed to hide.
func (s Spec) NeededFiles() []File {
	return slices.DeleteFunc(slices.Concat(s.Files, s.InPlace.Files), isDeprecatedSecret)
}

func isDeprecatedSecret(f File) bool {
	return f.Secret && strings.HasPrefix(f.Path, DeprecatedSecretsPath)
}

// Format0Renderer is a Renderer that generated other files or settings in format 0.
type Format0Renderer interface {
	// Format0 converts spec into the Spec that the App had in format 0. It may modify the maps and the file lists of spec.
	Format0(a App, spec *Spec)
}

// Format0Spec returns the Spec that an App had in format 0, given its current Spec.
func Format0Spec(r Renderer, a App, s Spec) Spec {
	s.Config, s.InPlace.Config = maps.Clone(s.Config), maps.Clone(s.InPlace.Config)
	s.Files, s.InPlace.Files = slices.Clone(s.Files), slices.Clone(s.InPlace.Files)
	s.Container = a.Container // in format 0, App types added no container settings of their own
	delete(s.InPlace.Config, app.KeyUses)
	if former, ok := r.(Format0Renderer); ok {
		former.Format0(a, &s)
	}
	return s
}

// Format0Hashes returns the ColdHash and the InPlaceHash as format 0 computed them, each with the prefix app.Format0Hash. s must be a result of
// Format0Spec.
func (s Spec) Format0Hashes(image string) (cold, inPlace string) {
	parts := s.coldParts(image, "")
	parts["devices"] = canonicalMap(s.Devices) // format 0 hashed addresses as the user wrote them
	return app.Format0Hash + hash(parts), app.Format0Hash + s.InPlaceHash()
}
