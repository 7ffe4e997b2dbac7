package image

import (
	"context"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// lookup holds the state of one call to Get, Check or Fetch.
type lookup struct {
	Finder
	Need
	server           *incus.Server
	parsedName       version.Image     // the parsed image name
	remote           plan.ImageRemote  // zero for a local image
	configuredSource incus.ImageSource // the source as configured; image.Source may refer to a digest instead
	remoteErr        error             // set if the remote is not configured, which only matters for a download

	image           Image // the result so far
	hasReadRegistry bool  // readRegistry has already run
	configErr       error // why the configuration of a container image could not be read from its registry
	reuseWarning    error // a warning that the server may have reused an earlier download with the same layers
}

// newLookup parses the image name and reads the server's version and features.
func (f Finder) newLookup(ctx context.Context, req Need) (*lookup, error) {
	s, err := f.parse(req)
	if err != nil {
		return nil, err
	}
	s.server, err = f.Incus.GetServer(ctx)
	if err != nil {
		return nil, &Error{Op: "find its image", Cause: err}
	}
	return s, nil
}

// parse returns a lookup without the server field. It sends no request.
func (f Finder) parse(req Need) (*lookup, error) {
	if _, err := version.ParseImage(req.App.Image); err != nil {
		return nil, &Error{Op: "parse its image reference", Cause: err}
	}
	s := &lookup{Finder: f, Need: req}
	s.parsedName, s.remote, s.remoteErr = plan.ResolveImage(req.App.Image, f.Remotes)
	s.configuredSource = sourceFor(s.parsedName, s.remote.ForServer()) // ForServer omits the login if the user doesn't want it sent
	s.image = Image{Version: req.App.Version, IsOCI: s.configuredSource.Protocol == "oci", Source: s.configuredSource}
	return s, nil
}

func (s *lookup) instanceType() string {
	if s.App.VM {
		return "virtual-machine"
	}
	return "container"
}

// repository returns the name of a container image in its registry, without tag and digest.
func (s *lookup) repository() string {
	name, _, _ := strings.Cut(s.configuredSource.Alias, "@")
	name, _, _ = strings.Cut(name, ":")
	return name
}

// dockerHub is the address of Docker Hub, where "nginx" is short for "library/nginx".
const dockerHub = "https://docker.io"

// sourceFor converts a parsed image name and its remote into the source that Incus expects.
func sourceFor(ref version.Image, remote plan.ImageRemote) incus.ImageSource {
	if ref.Remote == "" {
		return incus.ImageSource{Alias: ref.Alias, Fingerprint: ref.Fingerprint}
	}
	source := incus.ImageSource{
		Server: remote.Server, Protocol: remote.Protocol, Username: remote.Username, Password: remote.Password, Fingerprint: ref.Fingerprint,
	}
	if remote.Protocol != "oci" { // for a registry, Incus uses only the certificates of its operating system
		source.Certificate = remote.Certificate
	}
	if ref.Digest != "" {
		ref.Tag = "" // the digest takes precedence, and Incus before 6.17 fails if it gets both
	}
	if ref.Fingerprint == "" {
		source.Alias = strings.TrimPrefix(ref.String(), ref.Remote+":") // the name on the remote, with tag or digest
		if remote.Server == dockerHub && !strings.Contains(ref.Alias, "/") {
			source.Alias = "library/" + source.Alias // Docker Hub keeps official images under "library/"
		}
	}
	return source
}
