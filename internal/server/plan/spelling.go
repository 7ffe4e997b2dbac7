package plan

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// This file handles different spellings of the same image name. The configuration hash on an instance includes the image name as it was written, so
// without this, rewriting "nginx:1.28" as "docker.io/library/nginx:1.28" would replace the instance. That hash covers all settings whose change
// replaces an instance. It is called Tags.Spec on an instance, and Cold in a Rendered, the desired configuration of a replica.

// SameImage reports whether two names are spellings of the same image, such as "docker:nginx:1.28" and "docker.io/library/nginx:1.28".
func SameImage(a, b string, remotes map[string]ImageRemote) bool {
	return a == b || canonicalImageName(a, remotes) == canonicalImageName(b, remotes)
}

// canonicalImageName returns the name of a container image with its registry, and with either its digest or its tag. Other names are returned unchanged.
func canonicalImageName(name string, remotes map[string]ImageRemote) string {
	ref, repository := repositoryOf(name, remotes)
	switch {
	case repository == "":
		return name
	case ref.Digest != "":
		return repository + "@" + ref.Digest
	}
	return repository + ":" + cmp.Or(ref.Tag, "latest")
}

// repositoryOf returns the parsed name of a container image, and its registry and repository, such as "docker.io/library/nginx". The string is empty
// for other images.
func repositoryOf(name string, remotes map[string]ImageRemote) (version.Image, string) {
	ref, remote, err := ResolveImage(name, remotes)
	if err != nil || remote.Protocol != "oci" || ref.Alias == "" || dockerPrefix(ref.Remote, remote) == "" {
		return ref, ""
	}
	repository := dockerPrefix(ref.Remote, remote) + "/" + ref.Alias
	if strings.HasPrefix(repository, version.DockerHub+"/") {
		_, path := version.SplitRegistry(repository) // adds "library/" to the name of an official image
		repository = version.DockerHub + "/" + path
	}
	return ref, repository
}

// Spellings returns the other ways to write the name of a container image.
func Spellings(name string, remotes map[string]ImageRemote) []string {
	ref, repository := repositoryOf(name, remotes)
	if repository == "" {
		return nil
	}

	prefixes := []string{"", version.DockerHub + "/", "index.docker.io/", "registry-1.docker.io/"}
	for _, key := range slices.Sorted(maps.Keys(remotes)) {
		prefixes = append(prefixes, key+":")
	}
	suffixes := []string{"", ":" + cmp.Or(ref.Tag, "latest")}
	if ref.Digest != "" {
		suffixes = []string{"@" + ref.Digest, suffixes[1] + "@" + ref.Digest}
	}

	// Try every combination with ever shorter repository paths, and keep those that resolve to the same image.
	var all []string
	full := canonicalImageName(name, remotes)
	for path := repository; path != ""; _, path, _ = strings.Cut(path, "/") {
		for _, prefix := range prefixes {
			for _, suffix := range suffixes {
				if other := prefix + path + suffix; other != name && canonicalImageName(other, remotes) == full {
					all = append(all, other)
				}
			}
		}
	}
	return all
}

// HasImage reports whether name is a spelling of the App's image.
func (s DesiredState) HasImage(name string) bool {
	return name == s.App.Image || slices.Contains(s.Spellings, name)
}

// Recognize replaces the hashes in a that were computed for another spelling of the image, in memory only, so that the instances don't appear to need
// an update. A hash that matches neither the desired nor the previous configuration is left unchanged.
func Recognize(a inventory.App, rendered map[string]Rendered) {
	for key, replica := range a.Replicas {
		want, wanted := rendered[key]
		if !wanted {
			continue
		}

		known := []Rendered{want}
		if want.Previous != nil {
			known = append(known, want.Previous.variants[:]...) // the previous state, and its mixes with the new image or configuration
		}
		for _, i := range replica.Instances() {
			for _, r := range known {
				// Try other spellings only while the instance's hash (Tags.Spec) equals none of the known hashes.
				if !slices.ContainsFunc(known, func(r Rendered) bool { return r.Cold == i.Tags.Spec }) {
					r.recognizeSpelling(i)
				}
			}
		}
	}
}

// recognizeSpelling gives an instance the hash of r if its configuration differs from r only in the spelling of the image.
func (r Rendered) recognizeSpelling(i *inventory.Instance) {
	const noVersion = "" // the hashes on instances never include the version
	if slices.ContainsFunc(r.spellings, func(name string) bool { return r.Spec.ColdHash(name, noVersion) == i.Tags.Spec }) {
		i.Tags.Spec = r.Cold
	}
}
