package plan

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// This file resolves image names. A name can use Incus's syntax ("REMOTE:ALIAS", where a remote is a named image server) or Docker's ("nginx:1.28",
// "ghcr.io/org/app:1").

// registryWithPort matches a name that begins with a registry's host and port.
var registryWithPort = regexp.MustCompile(`^(localhost|[^:]+\.[^:]+):[0-9]+/`)

// ResolveImage returns the parsed name of an image and the remote to download it from. The remote is empty for an image that is stored on the Incus server.
//
// If the name starts with a known remote, that remote is used. Otherwise, a name with a tag or digest is a Docker name, and any other name refers to
// an image on the Incus server. For a Docker name, Image.Remote is the remote that serves its registry, or else the registry's host.
func ResolveImage(name string, remotes map[string]ImageRemote) (version.Image, ImageRemote, error) {
	ref, err := version.ParseImage(name)
	if err != nil || ref.OnServer() {
		return ref, ImageRemote{}, err
	}
	if remote, known := remotes[ref.Remote]; known {
		return ref, remote, nil
	}

	docker, err := version.ParseDockerImage(name)
	if err != nil && !registryWithPort.MatchString(name) {
		err = fmt.Errorf("image %q uses the unknown remote %q. Known remotes: %s. Add others to image_remotes in the provider configuration",
			name, ref.Remote, strings.Join(slices.Sorted(maps.Keys(remotes)), ", "))
	}
	if err != nil {
		return version.Image{}, ImageRemote{}, err
	}

	// Look for a configured remote that serves the image's registry.
	host, repository := version.SplitRegistry(docker.Alias)
	docker.Remote, docker.Alias = host, repository
	for _, key := range registriesByPreference(remotes) {
		for _, prefix := range []string{dockerPrefix(key, remotes[key]), remoteAddress(remotes[key])} { // the two differ for a mirror
			if alias, serves := strings.CutPrefix(host+"/"+repository, prefix+"/"); serves {
				docker.Remote, docker.Alias = key, alias
				return docker, remotes[key], nil
			}
		}
	}
	return docker, ImageRemote{Server: "https://" + host, Protocol: "oci"}, nil
}

// registriesByPreference returns the names of the OCI remotes in the order in which they are tried for a Docker name: built-in remotes that the user
// has redefined, then remotes with a login, then the rest. Within each group, the longest path comes first.
func registriesByPreference(remotes map[string]ImageRemote) []string {
	rank := func(key string) int {
		switch host, remote := version.BuiltInRegistry(key), remotes[key]; {
		case host != "" && (remote.Username != "" || remoteAddress(remote) != host):
			return 0
		case remote.Username != "":
			return 1
		}
		return 2
	}

	keys := slices.DeleteFunc(slices.Collect(maps.Keys(remotes)), func(key string) bool { return remotes[key].Protocol != "oci" })
	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Or(rank(a)-rank(b), len(dockerPrefix(b, remotes[b]))-len(dockerPrefix(a, remotes[a])), cmp.Compare(a, b))
	})
	return keys
}

// dockerPrefix returns the registry part of the Docker names that a remote serves. A built-in remote that the user has redefined is a mirror, so it
// still serves the names of the original registry.
func dockerPrefix(key string, remote ImageRemote) string {
	return cmp.Or(version.BuiltInRegistry(key), remoteAddress(remote))
}

// remoteAddress returns the host of a remote, followed by its path if it has one. It returns "" if the server is not known yet.
func remoteAddress(remote ImageRemote) string {
	host, path, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(remote.Server, "https://"), "http://"), "/")
	if host == "" {
		return ""
	}
	return strings.TrimRight(version.RegistryHost(host)+"/"+path, "/")
}
