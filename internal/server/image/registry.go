package image

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

var errOtherImage = errors.New("the name now refers to another image than the one that the server has")

// RegistryName returns the name of a container image in its registry. It reports false for all other images.
func RegistryName(image string, remotes map[string]plan.ImageRemote) (registry.Name, bool) {
	s, err := Finder{Remotes: remotes}.parse(Need{App: renderer.App{AppSpec: renderer.AppSpec{Image: image}}})
	if err != nil || s.named.Protocol != "oci" || s.named.Alias == "" {
		return registry.Name{}, false
	}
	return s.registryName(s.ref.Digest), true
}

// registryName returns the name of the image with a digest, or with its tag if the digest is empty.
func (s *search) registryName(digest string) registry.Name {
	r := s.remote
	return registry.Name{
		Remote:     registry.Remote{Server: r.Server, Username: r.Username, Password: r.Password, Certificate: r.Certificate},
		Repository: s.repository(), Reference: cmp.Or(digest, s.ref.Tag),
	}
}

// readRegistry reads the configuration of a container image, once, and only if instances are created from it. It prefers a digest to the tag.
func (s *search) readRegistry(ctx context.Context) {
	if s.asked || s.named.Protocol != "oci" || s.named.Alias == "" || !s.server.HasExtension("instance_oci") {
		return
	}
	s.asked, s.image.Digest = true, cmp.Or(s.Digest, s.recordedDigest(), s.ref.Digest)
	if s.Registry == nil || !s.Plan.Has(plan.Create, plan.Replace) {
		return
	}
	s.image.Config, s.unread = s.Registry.Config(ctx, s.registryName(s.image.Digest), s.Architectures...)
	if s.unread == nil && s.Fingerprint == "" {
		s.image.Digest = s.image.Config.Digest
	}
}

// recordedDigest returns the digest of the pinned image, if an instance has it in its tags.
func (s *search) recordedDigest() string {
	for _, i := range s.Seen.Instances() {
		if digest := i.Config[app.KeyDigest]; digest != "" && s.Fingerprint != "" && i.Tags.Image == s.Fingerprint {
			return digest
		}
	}
	return ""
}

// recordedConfig returns the configuration of the image, if an instance has it in its tags.
func (s *search) recordedConfig() *app.ImageConfig {
	for _, i := range s.Seen.Instances() {
		if config := app.UnpackImageConfig(i.Config[app.KeyImageConfig]); config != nil && config.Digest == s.image.Digest {
			return config
		}
	}
	return nil
}

// matchFingerprint drops a configuration that was read by tag, unless it provably belongs to the server's image.
func (s *search) matchFingerprint() {
	switch config := s.image.Config; {
	case config == nil || s.image.Digest != "":
	case HasFingerprint(config, s.image.Fingerprint):
		s.image.Digest = config.Digest
	default:
		s.image.Config, s.unread = nil, errOtherImage
	}
}

// HasFingerprint reports whether any release of Incus computes this fingerprint for the image. Before 6.19, it is the digest. Then it is a
// hash of the digests of the layers, and in Debian's 7.0.2-4 of the image's digest too.
func HasFingerprint(config *app.ImageConfig, fingerprint string) bool {
	return "sha256:"+fingerprint == config.Digest || fingerprint == fingerprintOf("", config.Layers) ||
		fingerprint == fingerprintOf(config.Digest, config.Layers)
}

func fingerprintOf(digest string, layers []string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(digest+strings.Join(layers, ""))))
}

// unreadNotice says why the configuration is missing, and what that means.
func (s *search) unreadNotice() inventory.Problem {
	remote := fmt.Sprintf("%q in `image_remotes`", s.ref.Remote)
	advice := "Check the network of the computer that runs Terraform. If the server uses a mirror, plain HTTP or a private certificate authority, " +
		"set `server` or `certificate` for " + remote
	switch {
	case errors.Is(s.unread, errOtherImage), errors.Is(s.unread, registry.ErrNotFound) && s.Fingerprint != "":
		advice = "To use the registry's current image, put its version or digest into `image`"
	case errors.Is(s.unread, registry.ErrNotFound), errors.Is(s.unread, registry.ErrArchitecture):
		if s.image.Fingerprint == "" { // only the server knows its mirrors, and the same apply may push the image
			return inventory.Problem{WarningTitle: "Image not found in the registry", OfImage: true, Err: fmt.Errorf("image %q at %s: %w. Check `image`. "+
				"Unless the server gets the image from a mirror, the apply will fail without changing anything", s.App.Image, s.remote.Server, s.unread)}
		}
		advice = "If the server uses a mirror, set it as `server` for " + remote
	case errors.Is(s.unread, registry.ErrLogin):
		advice = "Check the name in `image`. If the image is private, set a valid `username` and `password` for " + remote
	case errors.Is(s.unread, registry.ErrRateLimit):
		advice = "Try again later, or set `username` and `password` for " + remote
	case errors.Is(s.unread, registry.ErrInvalid):
		advice = "Check the name in `image`, and the `server` of " + remote
	}
	return inventory.Problem{WarningTitle: "Image configuration not available", OfImage: true, Err: fmt.Errorf("could not read the configuration "+
		"of image %q from %s: %w. "+
		"The provider creates new instances without knowing the image's entrypoint, health check, ports and volumes. %s",
		s.App.Image, s.remote.Server, s.unread, advice)}
}

// notices returns the warnings that plan and apply share.
func (s *search) notices() []inventory.Problem {
	var all []inventory.Problem
	if s.unread != nil {
		all = append(all, s.unreadNotice())
	}
	if s.reused != nil {
		all = append(all, inventory.Problem{WarningTitle: "Image may be outdated", Err: s.reused})
	}
	return all
}
