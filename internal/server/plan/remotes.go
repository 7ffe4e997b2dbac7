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

// withPort matches a name that begins with a registry's host and port.
var withPort = regexp.MustCompile(`^(localhost|[^:]+\.[^:]+):[0-9]+/`)

// ResolveImage returns the server that has an image, and the image's name there. The server is empty for an image on the Incus server.
//
// A prefix that names a remote wins. Otherwise, a name with a tag or a digest is Docker's, and any other name is an image on the Incus server.
// For a name of Docker's, Image.Remote is the remote that serves its registry, or else the registry's host.
func ResolveImage(name string, remotes map[string]ImageRemote) (version.Image, ImageRemote, error) {
	ref, err := version.ParseImage(name)
	if err != nil || ref.OnServer() {
		return ref, ImageRemote{}, err
	}
	if remote, known := remotes[ref.Remote]; known {
		return ref, remote, nil
	}
	docker, err := version.ParseDockerImage(name)
	if err != nil && !withPort.MatchString(name) {
		err = fmt.Errorf("image %q uses the unknown remote %q. Known remotes: %s. Add others to image_remotes in the provider configuration",
			name, ref.Remote, strings.Join(slices.Sorted(maps.Keys(remotes)), ", "))
	}
	if err != nil {
		return version.Image{}, ImageRemote{}, err
	}
	host, repository := version.SplitRegistry(docker.Alias)
	docker.Remote, docker.Alias = host, repository
	for _, key := range byPreference(remotes) {
		for _, prefix := range []string{location(key, remotes[key]), address(remotes[key])} { // they differ for a mirror
			if alias, serves := strings.CutPrefix(host+"/"+repository, prefix+"/"); serves {
				docker.Remote, docker.Alias = key, alias
				return docker, remotes[key], nil
			}
		}
	}
	return docker, ImageRemote{Server: "https://" + host, Protocol: "oci"}, nil
}

// byPreference returns the names of the registries among the remotes, in the order in which they serve a name of Docker's: built-in
// remotes that the user has redefined, then remotes with a login, then the others. Within each group, the longest path comes first.
func byPreference(remotes map[string]ImageRemote) []string {
	rank := func(key string) int {
		switch host, remote := version.BuiltInRegistry(key), remotes[key]; {
		case host != "" && (remote.Username != "" || address(remote) != host):
			return 0
		case remote.Username != "":
			return 1
		}
		return 2
	}
	keys := slices.DeleteFunc(slices.Collect(maps.Keys(remotes)), func(key string) bool { return remotes[key].Protocol != "oci" })
	slices.SortFunc(keys, func(a, b string) int {
		return cmp.Or(rank(a)-rank(b), len(location(b, remotes[b]))-len(location(a, remotes[a])), cmp.Compare(a, b))
	})
	return keys
}

// location returns what Docker writes before the name of an image in a registry. A redefined built-in remote is a mirror of its registry.
func location(key string, remote ImageRemote) string {
	return cmp.Or(version.BuiltInRegistry(key), address(remote))
}

// address returns the host of a remote, followed by its path if it has one. It returns "" if the server is not known yet.
func address(remote ImageRemote) string {
	host, path, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(remote.Server, "https://"), "http://"), "/")
	if host == "" {
		return ""
	}
	return strings.TrimRight(version.RegistryHost(host)+"/"+path, "/")
}
