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

// This file reads the configuration of a container image (entrypoint, health check, ports and volumes) from its registry, and makes sure that the
// configuration belongs to the image that the Incus server has.
//
// A digest identifies an image in its registry, and a fingerprint identifies it in Incus. An image is pinned if the caller demands a particular
// fingerprint (PinnedFingerprint), whatever the image's tag points to now.

var errOtherImage = errors.New("the name now refers to another image than the one that the server has")

// RegistryName returns the name of a container image in its registry. It reports false for all other images.
func RegistryName(image string, remotes map[string]plan.ImageRemote) (registry.Name, bool) {
	s, err := Finder{Remotes: remotes}.parse(Need{App: renderer.App{AppSpec: renderer.AppSpec{Image: image}}})
	if err != nil || s.configuredSource.Protocol != "oci" || s.configuredSource.Alias == "" {
		return registry.Name{}, false
	}
	return s.registryName(s.parsedName.Digest), true
}

// registryName returns the registry name of the image at the given digest, or at its tag if digest is empty.
func (s *lookup) registryName(digest string) registry.Name {
	r := s.remote
	return registry.Name{
		Remote:     registry.Remote{Server: r.Server, Username: r.Username, Password: r.Password, Certificate: r.Certificate},
		Repository: s.repository(), Reference: cmp.Or(digest, s.parsedName.Tag),
	}
}

// readRegistry reads the configuration of a container image from its registry, by digest if one is known and otherwise by tag. It does so at most
// once, and only if the plan creates instances. A failure is stored in s.configErr, and later becomes a warning.
func (s *lookup) readRegistry(ctx context.Context) {
	inRegistry := s.configuredSource.Protocol == "oci" && s.configuredSource.Alias != ""
	if s.hasReadRegistry || !inRegistry || !s.server.HasExtension("instance_oci") {
		return
	}

	s.hasReadRegistry = true
	digestFromPlan, digestInName := s.PlannedDigest, s.parsedName.Digest
	s.image.Digest = cmp.Or(digestFromPlan, s.recordedDigest(), digestInName)
	if s.Registry == nil || !s.Plan.Has(plan.Create, plan.Replace) {
		return
	}
	s.image.Config, s.configErr = s.Registry.Config(ctx, s.registryName(s.image.Digest), s.Architectures...)
	// Adopt the registry's digest, unless the image is pinned: its tag may have moved since, which verifyConfigMatches checks later.
	if s.configErr == nil && s.PinnedFingerprint == "" {
		s.image.Digest = s.image.Config.Digest
	}
}

// recordedDigest returns the digest of the pinned image from the metadata of an existing instance, or "" if no instance has recorded it.
func (s *lookup) recordedDigest() string {
	for _, i := range s.Seen.Instances() {
		if digest := i.Config[app.KeyDigest]; digest != "" && s.PinnedFingerprint != "" && i.Tags.Image == s.PinnedFingerprint {
			return digest
		}
	}
	return ""
}

// recordedConfig returns the configuration of the image from the metadata of an existing instance, or nil if no instance has recorded it.
func (s *lookup) recordedConfig() *app.ImageConfig {
	for _, i := range s.Seen.Instances() {
		if config := app.UnpackImageConfig(i.Config[app.KeyImageConfig]); config != nil && config.Digest == s.image.Digest {
			return config
		}
	}
	return nil
}

// verifyConfigMatches verifies a configuration that was read by tag against the fingerprint of the server's image. It discards the configuration if they
// don't match, because the tag may have moved since the download.
func (s *lookup) verifyConfigMatches() {
	switch config := s.image.Config; {
	case config == nil || s.image.Digest != "": // there is no configuration, or it is known to belong to the image
	case HasFingerprint(config, s.image.Fingerprint):
		s.image.Digest = config.Digest
	default:
		s.image.Config, s.configErr = nil, errOtherImage
	}
}

// HasFingerprint reports whether some release of Incus would compute this fingerprint for the image. Before 6.19, the fingerprint is the image's
// digest. Since then, it is a hash of the layer digests. In Debian's 7.0.2-4, the hash also includes the image's digest.
func HasFingerprint(config *app.ImageConfig, fingerprint string) bool {
	return "sha256:"+fingerprint == config.Digest || fingerprint == fingerprintOfLayers(config.Layers) ||
		fingerprint == fingerprintOf(config.Digest, config.Layers)
}

// fingerprintOfLayers returns the fingerprint that Incus computes from the layer digests alone.
func fingerprintOfLayers(layers []string) string { return fingerprintOf("", layers) }

// fingerprintOf returns the fingerprint that Incus computes from an image's digest, which may be empty, and its layer digests.
func fingerprintOf(digest string, layers []string) string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(digest+strings.Join(layers, ""))))
}

// missingConfigWarning explains why the image's configuration could not be read, what the consequences are, and what the user can do.
func (s *lookup) missingConfigWarning() inventory.Problem {
	remote := fmt.Sprintf("%q in `image_remotes`", s.parsedName.Remote)
	advice := "Check the network of the computer that runs Terraform. If the server uses a mirror, plain HTTP or a private certificate authority, " +
		"set `server` or `certificate` for " + remote
	pinnedImageIsGone := errors.Is(s.configErr, registry.ErrNotFound) && s.PinnedFingerprint != ""
	switch {
	case errors.Is(s.configErr, errOtherImage), pinnedImageIsGone:
		advice = "To use the registry's current image, put its version or digest into `image`"
	case errors.Is(s.configErr, registry.ErrNotFound), errors.Is(s.configErr, registry.ErrArchitecture):
		// This is only a warning, because the server may use a mirror, and the same apply may still push the image.
		if needsDownload := s.image.Fingerprint == ""; needsDownload {
			return inventory.Problem{WarningTitle: "Image not found in the registry", OfImage: true, Err: fmt.Errorf("image %q at %s: %w. Check `image`. "+
				"Unless the server gets the image from a mirror, the apply will fail without changing anything", s.App.Image, s.remote.Server, s.configErr)}
		}
		advice = "If the server uses a mirror, set it as `server` for " + remote
	case errors.Is(s.configErr, registry.ErrLogin):
		advice = "Check the name in `image`. If the image is private, set a valid `username` and `password` for " + remote
	case errors.Is(s.configErr, registry.ErrRateLimit):
		advice = "Try again later, or set `username` and `password` for " + remote
	case errors.Is(s.configErr, registry.ErrInvalid):
		advice = "Check the name in `image`, and the `server` of " + remote
	}
	return inventory.Problem{WarningTitle: "Image configuration not available", OfImage: true, Err: fmt.Errorf("could not read the configuration "+
		"of image %q from %s: %w. "+
		"The provider creates new instances without knowing the image's entrypoint, health check, ports and volumes. %s",
		s.App.Image, s.remote.Server, s.configErr, advice)}
}

// warnings returns the warnings that both plan and apply report.
func (s *lookup) warnings() []inventory.Problem {
	var all []inventory.Problem
	if s.configErr != nil {
		all = append(all, s.missingConfigWarning())
	}
	if s.reuseWarning != nil {
		all = append(all, inventory.Problem{WarningTitle: "Image may be outdated", Err: s.reuseWarning})
	}
	return all
}
