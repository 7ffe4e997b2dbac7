package image

import (
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
)

// incompatibilities returns the reasons why Incus cannot run an image that Docker accepts.
func (s *lookup) incompatibilities() (all []inventory.Problem) {
	config := s.image.Config
	if config == nil {
		return nil
	}

	// Incus rejects the image's environment variables that contain a line break or lack "=" (OddVariables). If the App overrides such a variable,
	// only a server with the fix of GHSA-hw96-p258-g4jg rejects it. TrustsImages reports that a server lacks this fix.
	invalid := slices.DeleteFunc(slices.Clone(config.OddVariables), func(name string) bool {
		return s.App.Environment[name] != "" && s.server.TrustsImages()
	})
	if len(invalid) > 0 {
		all = append(all, inventory.Refusal("Incus can't run image %q, because its variable %q has a line break or no value. "+
			"Build an image FROM it that sets this variable to one line, and give the service the real value in its environment",
			s.App.Image, invalid[0]))
	}

	// Layers with Docker's unofficial media type for zstd are a problem only for the download.
	if needsDownload := s.image.Fingerprint == ""; config.HasOddZstd && needsDownload {
		p := inventory.Refusal("image %q has Docker's unofficial media type for zstd, which skopeo 1.18 can't download for Incus. "+
			"Ask its makers for OCI media types. Or pull it with Docker, and repack it into a registry of yours with "+
			"`skopeo copy docker-daemon:IMAGE docker://COPY`", s.App.Image)
		if !s.server.IsDebianBuild() { // other builds may use a newer skopeo
			p.WarningTitle = "Download may fail"
		}
		all = append(all, p)
	}
	return all
}

// checkSecurityFix refuses to bring a container image onto a server that lacks the fix which prevents an image from running code as root on the server.
// An image that the App already uses is accepted, so that its instances can still be repaired and reconfigured.
func (s *lookup) checkSecurityFix() []inventory.Problem {
	if !s.image.IsOCI || !s.server.HasExtension("instance_oci") || !s.server.TrustsImages() || s.TrustsImages || s.usesImageAlready() {
		return nil
	}
	return []inventory.Problem{inventory.Refusal("image %q could run code as root of the server: %s, so it seems to lack the fix of GHSA-hw96-p258-g4jg. "+
		"Install a build of Incus that has the fix. If the changelog of your package names it, or if you trust all your images with the server, "+
		"set trust_images = true in the provider. See %sguides/install.md#security-fixes", s.App.Image, s.server.WhyTrustsImages(), app.ManualURL)}
}

// usesImageAlready reports whether the App's instances run the very image that its new instances get.
func (s *lookup) usesImageAlready() bool {
	return s.PinnedFingerprint != "" && slices.ContainsFunc(s.Seen.Instances(), func(i *inventory.Instance) bool { return i.Tags.Image == s.PinnedFingerprint })
}
