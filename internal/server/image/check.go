package image

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Check validates the image at plan time, without downloading it. It returns what is known about the image so far, and any errors and warnings. If
// the plan creates no instance, it sends no request.
func (f Finder) Check(ctx context.Context, req Need) (Image, []inventory.Problem, error) {
	if !req.Plan.Has(plan.Create, plan.Replace) {
		return Image{}, nil, nil
	}
	s, err := f.newLookup(ctx, req)
	if err != nil {
		return Image{}, nil, err
	}
	var all []inventory.Problem
	switch {
	case s.image.IsOCI:
		all = s.checkInRegistry(ctx)
	case s.parsedName.Remote == "" && s.remoteErr == nil: // the name has no remote, so the image must already be on the server
		if all, err = s.checkOnServer(ctx); err != nil {
			return Image{}, nil, err
		}
	}
	return s.image, slices.Concat(all, s.warnings(), s.incompatibilities(), s.checkSecurityFix(), s.versionProblems(ctx)), nil
}

// checkInRegistry reads the configuration of a container image from its registry into s.image, and warns if the image has no version tag. An image is
// pinned if the App must use a particular image on the server, s.PinnedFingerprint.
func (s *lookup) checkInRegistry(ctx context.Context) []inventory.Problem {
	s.image.Fingerprint = s.PinnedFingerprint
	if s.PinnedFingerprint == "" { // the image isn't pinned, so the server will download it
		s.image.Login = s.remote.ForServer()
	}
	s.readRegistry(ctx)
	s.verifyConfigMatches() // discards the configuration if the tag has moved since the server's image was downloaded

	hasVersionTag := s.parsedName.Tag != "" && s.parsedName.Tag != "latest"
	if s.FollowsTag || s.parsedName.Digest != "" || hasVersionTag {
		return nil
	}
	// The user may intend this, so plans stop showing the warning after an apply (app.ShownOnce).
	return []inventory.Problem{{WarningTitle: "Image without a version", Kind: app.ShownOnce, OfImage: true, Err: fmt.Errorf("image %q has no "+
		"version tag. New releases are not deployed until you change `image`. Use a tag with a version, or set `follow_tag`", s.App.Image)}}
}

// checkOnServer looks up a local image, and records its fingerprint and type in s.image. It reports a missing image, and suggests setting `version` if
// the image declares one.
func (s *lookup) checkOnServer(ctx context.Context) ([]inventory.Problem, error) {
	found := &incus.Image{}
	const anyInstanceType = ""
	fingerprint, err := s.Incus.EnsureImage(ctx, s.configuredSource, anyInstanceType) // for a local image, this only looks it up
	// The details are needed to suggest a version, and to recognize a container image on a server that supports those.
	if err == nil && (s.App.Version == "" || s.server.HasExtension("instance_oci")) {
		found, err = s.Incus.GetImage(ctx, fingerprint)
	}
	switch {
	case errors.Is(err, incus.ErrNotFound):
		return []inventory.Problem{{Missing: true, Err: fmt.Errorf("image %q does not exist on the server "+
			"(an image from a registry needs a tag, such as \":latest\")", s.App.Image)}}, nil
	case err != nil:
		return nil, err
	}
	s.image.Fingerprint, s.image.IsOCI = cmp.Or(s.PinnedFingerprint, fingerprint), found.Properties["type"] == "oci"
	if s.App.Version != "" || found.Properties["version"] == "" {
		return nil, nil
	}
	return []inventory.Problem{{WarningTitle: "Version found in the image", Err: fmt.Errorf("image %q contains version %s. Set the `version` "+
		"argument, so that plans show whether a change is a patch, minor or major release", s.App.Image, found.Properties["version"])}}, nil
}

// Unsupported returns the reasons why the server or the App cannot use a container image from a registry. It sends no request.
func Unsupported(server *incus.Server, remotes map[string]plan.ImageRemote, a renderer.App, p plan.Plan) []inventory.Problem {
	s, err := Finder{Remotes: remotes}.parse(Need{App: a})
	if err != nil || !s.image.IsOCI || !p.Has(plan.Create, plan.Replace) {
		return nil
	}
	var all []inventory.Problem
	if !server.HasExtension("instance_oci") {
		all = append(all, inventory.Problem{Err: fmt.Errorf("image %q is a container image, which requires Incus 6.3 or later, and this server has %s: "+
			"upgrade Incus to %s, or use a system image such as \"images:debian/13/cloud\".\n%s",
			a.Image, server.Environment.ServerVersion, server.Recommended(), server.WhereToUpgrade())})
	}
	if usesVRRP := a.Floating != nil; usesVRRP {
		all = append(all, inventory.Problem{Err: fmt.Errorf("%w: endpoint.vrrp requires a second service in each instance, which container images "+
			"such as %q don't run: use a system image", inventory.ErrRefused, a.Image)})
	}
	return all
}
