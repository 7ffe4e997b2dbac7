package image

import (
	"fmt"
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

// securityFixWarning warns if the server lacks the fix that prevents a container image from running code as root on the server.
func (s *lookup) securityFixWarning() []inventory.Problem {
	if !s.image.IsOCI || !s.server.HasExtension("instance_oci") || !s.server.TrustsImages() {
		return nil
	}
	err := fmt.Errorf("%s, so it seems to lack the fix of GHSA-hw96-p258-g4jg. Without that, a container image can run code as root of the server. "+
		"Unless the changelog of your package names the fix, install a build that has it, and until then use only images that you trust. "+
		"See %sguides/install.md#security-fixes", s.server.WhyTrustsImages(), app.ManualURL)
	return []inventory.Problem{{WarningTitle: "Incus lacks a security fix", Kind: app.ShownOnce, Err: err}}
}
