package renderer

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// hashBytes is the length to which SHA-256 hashes are cut. 128 bits rule out collisions and keep the instance's tags short.
const hashBytes = 16

// ColdHash hashes everything that can't be updated in place: the image and all fields of s except InPlace. If the hash
// changes, the engine replaces the instance, so the hash must be stable across provider releases. The caller must render s
// from an app.Identity without node, instance name or generation. The engine passes no version, which may be unknown.
func (s Spec) ColdHash(image, version string) string {
	parts := map[string]any{
		"image":    image,
		"version":  version,
		"config":   canonicalMap(s.Config),
		"devices":  canonicalDevices(s.Devices),
		"profiles": slices.Concat([]string{}, s.Profiles),
		"files":    canonicalFiles(s.Files),
	}
	if s.Secrets != "" {
		parts["secrets"] = s.Secrets
	}
	if settings := s.Container.Config(); len(settings) > 0 {
		parts["container"] = settings
	}
	if settings := s.Container.Keyless(); len(settings) > 0 {
		parts["process"] = settings
	}
	return hash(parts)
}

// InPlaceHash returns a hash of everything that can change without replacing the instance: description, limits,
// user.* keys, files of a Reloader, settings of volumes, and the Binding.
func (s Spec) InPlaceHash() string {
	parts := map[string]any{
		"description": s.InPlace.Description,
		"config":      canonicalMap(s.InPlace.Config),
		"files":       canonicalFiles(s.InPlace.Files),
	}
	if len(s.InPlace.Volumes) > 0 {
		parts["volumes"] = s.InPlace.Volumes
	}
	if s.InPlace.Binding != "" {
		parts["binding"] = s.InPlace.Binding
	}
	return hash(parts)
}

// hash hashes the JSON encoding of v, which is deterministic because encoding/json sorts map keys.
func hash(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("renderer: a spec can't be written as JSON: %v", err)) // can't happen: v contains only strings and numbers
	}
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:hashBytes])
}

// canonicalMap returns an empty map for nil, so that both have the same hash.
func canonicalMap[V any](m map[string]V) map[string]V {
	if m == nil {
		return map[string]V{}
	}
	return m
}

func canonicalDevices(devices map[string]map[string]string) map[string]map[string]string {
	all := map[string]map[string]string{}
	for name, device := range devices {
		all[name] = app.CanonicalDevice(device)
	}
	return all
}

// canonicalFile is the part of a File that is hashed. Changing its JSON keys or their order would change all hashes. Content
// holds a SHA-256 hash, because JSON replaces bytes that are not UTF-8. Secret files are left out, because a short secret
// could be guessed from the hash. Instead, ColdHash includes the version of the secrets.
type canonicalFile struct {
	Path    string `json:"path"`
	Content string `json:"content"`
	Mode    int    `json:"mode"`
	UID     int    `json:"uid"`
	GID     int    `json:"gid"`
}

func canonicalFiles(files []File) []canonicalFile {
	all := make([]canonicalFile, 0, len(files))
	for _, f := range slices.SortedFunc(slices.Values(files), byPath) {
		if f.Secret {
			continue
		}
		all = append(all, canonicalFile{f.Path, Digest(f.Content), f.Permissions(), f.UID, f.GID})
	}
	return all
}

// Digest returns the SHA-256 hash of a file's content.
func Digest(content string) string {
	sum := sha256.Sum256([]byte(content))
	return hex.EncodeToString(sum[:])
}

// Permissions returns the permission bits of the file, 0644 by default.
func (f File) Permissions() int {
	if f.Mode == 0 {
		return 0o644
	}
	return f.Mode
}
