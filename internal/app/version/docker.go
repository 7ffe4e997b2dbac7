package version

import (
	"fmt"
	"regexp"
	"strings"
)

// DockerHub is the default registry, for image names that include no host.
const DockerHub = "docker.io"

// These patterns follow Docker's grammar for image names (github.com/distribution/reference).
var (
	hostPattern       = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9A-Fa-f:]+\])(:[0-9]{1,5})?$`)
	repositoryPattern = regexp.MustCompile(`^[a-z0-9]+(([._/]|__|-+)[a-z0-9]+)*$`)
)

// ParseDockerImage parses an image reference in Docker's syntax, such as "nginx:1.28" or "localhost:5000/shop/web@sha256:…". The reference must have
// a tag or a digest. The result's Alias is the reference without them, including the host if there is one.
func ParseDockerImage(ref string) (Image, error) {
	if err := checkReference(ref); err != nil {
		return Image{}, err
	}

	var img Image
	name, digest, pinned := strings.Cut(ref, "@")
	if pinned {
		if err := checkDigest(ref, digest); err != nil {
			return Image{}, err
		}
		img.Digest = digest
	}

	// A colon before the last slash belongs to the registry's port, and not to a tag.
	if colon := strings.LastIndex(name, ":"); colon > strings.LastIndex(name, "/") {
		name, img.Tag = name[:colon], name[colon+1:]
		if !tagPattern.MatchString(img.Tag) {
			return Image{}, notATag(ref, img.Tag)
		}
	}

	if err := checkAlias(ref, name); err != nil {
		return Image{}, err
	}
	host, repository := splitHost(name)
	switch {
	case host != "" && !hostPattern.MatchString(host):
		return Image{}, fmt.Errorf("image %q: %q is not a registry: use a host name, optionally with a port", ref, host)
	case !repositoryPattern.MatchString(repository):
		return Image{}, fmt.Errorf("image %q: %q is not the name of a repository: use lower-case letters and digits, "+
			"separated by dots, dashes, underscores or slashes", ref, repository)
	case img.Tag == "" && img.Digest == "":
		return Image{}, fmt.Errorf("image %q has no tag: add one, as in %q", ref, ref+":latest")
	}

	img.Alias = name
	img.Version = img.VersionFor(nil)
	return img, nil
}

// SplitRegistry splits an image name without tag or digest into its canonical registry host and repository. For example, both "nginx" and
// "index.docker.io/nginx" give "docker.io" and "library/nginx".
func SplitRegistry(name string) (host, repository string) {
	host, repository = splitHost(name)
	if host = RegistryHost(host); host == DockerHub && !strings.Contains(repository, "/") {
		repository = "library/" + repository
	}
	return host, repository
}

// RegistryHost returns the canonical form of a registry's host name.
func RegistryHost(host string) string {
	switch host = strings.TrimSuffix(strings.ToLower(host), ":443"); host {
	case "", "index.docker.io", "registry-1.docker.io":
		return DockerHub
	}
	return host
}

// BuiltInRegistry returns the registry host for the name of a built-in Incus remote for container images, or "" for any other remote.
func BuiltInRegistry(remote string) string { return ociRemotes[remote] }

// splitHost separates the registry host from the repository. The first element of name is a host only if it is "localhost", or has a dot or a port.
func splitHost(name string) (host, repository string) {
	first, rest, ok := strings.Cut(name, "/")
	if ok && (first == "localhost" || strings.ContainsAny(first, ".:")) {
		return first, rest
	}
	return "", name
}
