package image

import (
	"context"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// search is one call of Get or Check.
type search struct {
	Finder
	Need
	server  *incus.Server
	ref     version.Image
	remote  plan.ImageRemote  // zero for a local image
	named   incus.ImageSource // the source as the configuration names it
	unknown error             // the remote is not configured, which matters only for a download

	image  Image
	asked  bool  // readRegistry was called
	unread error // why a container image from a registry has no Config
	reused error // see checkReuse
}

func (f Finder) begin(ctx context.Context, req Need) (*search, error) {
	s, err := f.parse(req)
	if err != nil {
		return nil, err
	}
	s.server, err = f.Incus.GetServer(ctx)
	if err != nil {
		return nil, &Error{Doing: "find its image", Cause: err}
	}
	return s, nil
}

func (f Finder) parse(req Need) (*search, error) {
	if _, err := version.ParseImage(req.App.Image); err != nil {
		return nil, &Error{Doing: "parse its image reference", Cause: err}
	}
	s := &search{Finder: f, Need: req}
	s.ref, s.remote, s.unknown = plan.ResolveImage(req.App.Image, f.Remotes)
	s.named = source(s.ref, s.remote.ForServer())
	s.image = Image{Version: req.App.Version, Container: s.named.Protocol == "oci", Source: s.named}
	return s, nil
}

func (s *search) instanceType() string {
	if s.App.VM {
		return "virtual-machine"
	}
	return "container"
}

// repository returns the name of a container image in its registry, without tag and digest.
func (s *search) repository() string {
	name, _, _ := strings.Cut(s.named.Alias, "@")
	name, _, _ = strings.Cut(name, ":")
	return name
}

// dockerHub is the address of Docker Hub, where "nginx" is short for "library/nginx".
const dockerHub = "https://docker.io"

func source(ref version.Image, remote plan.ImageRemote) incus.ImageSource {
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
		ref.Tag = "" // the digest decides, and Incus before 6.17 fails if it gets both
	}
	if ref.Fingerprint == "" {
		source.Alias = strings.TrimPrefix(ref.String(), ref.Remote+":") // the name on the remote, with tag or digest
		if remote.Server == dockerHub && !strings.Contains(ref.Alias, "/") {
			source.Alias = "library/" + source.Alias // Docker Hub keeps official images under "library/"
		}
	}
	return source
}
