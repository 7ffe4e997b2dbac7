// Package image resolves the image from which new instances are created. It makes the Incus server download the image if necessary, reads the
// configuration of a container image directly from its registry, and checks that the App can use the image. It also keeps and deletes downloaded
// images.
//
// A fingerprint identifies an image on the Incus server, and a digest identifies a container image in its registry. An App can "follow"
// its tag: it is then updated whenever the tag points to a new build. An image is "pinned" if the caller requires a certain fingerprint.
//
// Most of the work is in the methods of lookup, which holds one request (the embedded Need), the clients (the embedded Finder), and the result so
// far. So in these methods, s.PinnedFingerprint and s.PlannedDigest are what the caller requires, and s.image has what was found.
package image

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/registry"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/retry"
)

// Incus is the part of Incus's API that this package uses.
type Incus interface {
	GetServer(ctx context.Context) (*incus.Server, error)
	GetImage(ctx context.Context, fingerprint string) (*incus.Image, error)
	GetImageRuntime(ctx context.Context, fingerprint string) (*incus.ImageRuntime, error)
	GetUsedImages(ctx context.Context) (map[string]bool, error)
	GetImageAliases(ctx context.Context) ([]incus.ImageAlias, error)
	CreateImageAlias(ctx context.Context, alias incus.ImageAlias) error
	DeleteImageAlias(ctx context.Context, name string) error
	DeleteImage(ctx context.Context, fingerprint string) error
	EnsureImage(ctx context.Context, source incus.ImageSource, instanceType string) (string, error)
}

// Finder resolves, downloads and deletes images for one project of an Incus server.
type Finder struct {
	Incus    Incus
	Registry *registry.Client // if nil, no registry is read
	Remotes  map[string]plan.ImageRemote
	Project  string
	Clock    retry.Clock
	// TrustsImages allows container images on a server on which they could become root.
	TrustsImages bool
	// Architectures lists the architectures of all nodes. The first belongs to the node that downloads images.
	Architectures []string
	// Kept lists images that are already on the server and can be used without a download.
	Kept []Kept
	// Needed returns the fingerprints of images that must not be deleted even though no instance uses them. It is optional.
	Needed func(context.Context) (map[string]bool, error)
	Log    func(ctx context.Context, message string, fields map[string]any)
}

// Need is a request for the image of an App.
type Need struct {
	App  renderer.App
	Kind renderer.Renderer // the App's type
	Plan plan.Plan
	// IsReturn is set if the data returns to a restore point, which allows an older version.
	IsReturn bool
	Seen     inventory.App // the App's current state on the server
	// PinnedFingerprint pins the image, in case its name now refers to another image. If it is empty, App.Image is resolved.
	PinnedFingerprint string
	// PlannedDigest is the build that the plan announced for a followed tag, or empty if there is none.
	PlannedDigest string
	// FollowsTag is set if the App follows its tag, which means that it is updated whenever the tag points to a new build.
	FollowsTag bool
}

// Image is the image from which new instances are created.
type Image struct {
	Fingerprint        string // empty at plan time if the server has yet to download the image
	Version            string // version of the software in the image; empty if unknown
	IsVersionFromBuild bool   // Version was read from the build of a followed tag, so the argument `version` doesn't change it
	IsOCI              bool   // a container image (OCI) instead of a system image
	// Architecture is the name that Incus uses, such as "x86_64". It is set when the server's copy of the image is read.
	Architecture string
	// Config is the registry's configuration of exactly this image. It is nil for a system image, for a container image that was not
	// downloaded from a registry, and if the registry can't be read.
	Config *app.ImageConfig
	// MayBeOtherBuild is set if the server's copy may carry the settings of another build with the same layers. Config holds the correct settings.
	MayBeOtherBuild bool
	// Digest identifies the image in its registry; empty if unknown.
	Digest string
	// Source is where the server downloads the image. Its Protocol is empty for a local image.
	Source incus.ImageSource
	// Login is the registry that the server will have to log in to for the download. It is only set at plan time.
	Login plan.ImageRemote
}

// Downloaded reports whether the server got the image from a remote.
func (i Image) Downloaded() bool { return i.Source.Protocol != "" }

// IsConfigUnread reports whether the server has downloaded the image from a registry, but the provider could not read its configuration there.
func (i Image) IsConfigUnread() bool {
	return i.Fingerprint != "" && i.Source.Protocol == "oci" && i.Config == nil
}

// Tags returns the tags that an instance gets from its image, besides those in app.Tags.
func (i Image) Tags() map[string]string {
	tags := map[string]string{}
	if i.Downloaded() {
		tags[app.KeyDownloaded] = "true"
	}
	if i.IsVersionFromBuild {
		tags[app.KeyOwnVersion] = "true"
	}
	if i.Digest != "" {
		tags[app.KeyDigest] = i.Digest
	}
	if packed := app.PackImageConfig(i.Config); packed != "" {
		tags[app.KeyImageConfig] = packed
	}
	return tags
}

// Get returns the image for new instances, and warnings about it. If the server doesn't have the image, the server downloads it.
// Errors are of type *Error. If the image is deleted right after its download, Get tries once more.
func (f Finder) Get(ctx context.Context, req Need) (Image, app.Warnings, error) {
	s, err := f.newLookup(ctx, req)
	if err != nil {
		return Image{}, nil, err
	}
	found, err := s.find(ctx)
	if errors.Is(err, errDeleted) {
		found, err = s.find(ctx)
	}
	if err != nil {
		return Image{}, nil, err
	}

	s.completeImage(ctx, found)
	invalid := s.validate(ctx)
	if invalid != nil {
		if s.image.Downloaded() && req.PinnedFingerprint == "" { // don't leave a rejected download behind
			f.DeleteUnused(ctx, map[string]bool{found.Fingerprint: true})
		}
		return Image{}, nil, invalid
	}
	var warnings app.Warnings
	for _, p := range s.warnings() {
		warnings = append(warnings, p.Warning())
	}
	return s.image, warnings, nil
}

// Find is like Get for a temporary container, which runs none of the App's commands. It doesn't check whether the image fits the App.
func (f Finder) Find(ctx context.Context, req Need) (Image, error) {
	req.Plan = plan.Plan{Tasks: []plan.Task{{Action: plan.Create}}} // a lookup reads the registry only for a plan that creates instances
	s, err := f.newLookup(ctx, req)
	if err != nil {
		return Image{}, err
	}
	found, err := s.find(ctx)
	if err != nil {
		return Image{}, err
	}
	return Image{Fingerprint: found.Fingerprint, IsOCI: found.Properties["type"] == "oci"}, nil
}

// errDeleted means that the update or destroy of another App deleted the image, because no instance was using it yet.
var errDeleted = errors.New("it was deleted right after its download")

// find returns the server's copy of the image, and downloads the image if necessary.
func (s *lookup) find(ctx context.Context) (*incus.Image, error) {
	pinned := s.PinnedFingerprint
	if pinned != "" {
		found, err := s.Incus.GetImage(ctx, pinned)
		if err == nil {
			return found, nil
		}
		if !errors.Is(err, incus.ErrNotFound) {
			return nil, &Error{Op: "find its image", Cause: err}
		}
	}
	if s.remoteErr != nil {
		return nil, &Error{Op: "find its image", Cause: s.remoteErr}
	}

	s.Log(ctx, "get image "+s.App.Image, app.Step("pull "+s.App.Image))
	logProgress := func(text string) { s.Log(ctx, "pull "+s.App.Image+": "+text, app.ProgressLogFields()) }
	fingerprint, err := s.useKeptOrDownload(incus.WithProgress(ctx, logProgress))
	if err != nil {
		return nil, s.downloadError(err)
	}
	if pinned != "" && fingerprint != pinned {
		return nil, &Error{
			Op: "get its image", Advice: fmt.Sprintf("To roll out the new image, set image to its fingerprint: %q.", fingerprint),
			Cause: fmt.Errorf("the App uses image %.12s, which the server no longer has. The name %q now refers to a different image, %.12s",
				pinned, s.App.Image, fingerprint),
		}
	}

	found, err := s.Incus.GetImage(ctx, fingerprint)
	if errors.Is(err, incus.ErrNotFound) {
		err = fmt.Errorf("%w: %w", errDeleted, err)
	}
	if err != nil {
		return nil, &Error{Op: "read its image", Cause: err}
	}
	if !slices.Contains(s.Architectures, found.Architecture) {
		if s.image.Downloaded() {
			s.DeleteUnused(ctx, map[string]bool{fingerprint: true})
		}
		return nil, s.downloadError(fmt.Errorf("%w: it is for %s, not %s", incus.ErrArchitecture, found.Architecture, strings.Join(s.Architectures, " or ")))
	}
	return found, nil
}

// download makes the server download the image, and returns its fingerprint. If possible, it requests the digest whose configuration was read from
// the registry, because the tag can move at any time.
func (s *lookup) download(ctx context.Context) (string, error) {
	resume := retry.PauseTimeout(ctx) // the download doesn't count against the timeout of the apply
	defer resume()

	if s.image.Digest != "" && s.parsedName.Digest == "" { // the digest is known, and the configured name has only a tag
		s.image.Source.Alias = s.repository() + "@" + s.image.Digest
		if config := s.image.Config; config != nil {
			// A fingerprint that includes the digest identifies exactly this build, so an image with that fingerprint needs no download.
			if found, err := s.Incus.GetImage(ctx, fingerprintOf(config.Digest, config.Layers)); err == nil {
				return found.Fingerprint, nil
			}
		}

		fingerprint, err := s.pull(ctx, s.image.Source, s.instanceType())
		tagWouldFailToo := errors.Is(err, incus.ErrImageServer) || errors.Is(err, incus.ErrImageHidden) || errors.Is(err, incus.ErrImageLimit)
		planRequiresDigest := s.PlannedDigest != ""
		if err == nil || planRequiresDigest || ctx.Err() != nil || tagWouldFailToo {
			return fingerprint, err
		}
		// Fall back to the tag. The server may use a mirror with different content, or the registry may have deleted the digest. Mirrors report that
		// with different errors.
		s.image.Source, s.image.Digest = s.configuredSource, ""
	}
	return s.pull(ctx, s.image.Source, s.instanceType())
}

// pull downloads an image and retries after temporary errors, because Incus 7.0.2 gives up at the first error from a registry.
func (f Finder) pull(ctx context.Context, source incus.ImageSource, instanceType string) (string, error) {

	for _, delay := range registry.Pauses {
		fingerprint, err := f.Incus.EnsureImage(ctx, source, instanceType)
		if !errors.Is(err, incus.ErrImageBusy) { // the image server has failed, or has broken off the download
			return fingerprint, err
		}

		f.Log(ctx, "download failed; trying again in "+retry.Text(delay), map[string]any{"error": err.Error()})
		if err := f.Clock.Sleep(ctx, delay); err != nil {
			return "", err
		}
	}
	return f.Incus.EnsureImage(ctx, source, instanceType)
}

// completeImage fills in s.image from the server's copy and from the registry.
func (s *lookup) completeImage(ctx context.Context, found *incus.Image) {
	s.image.Fingerprint = found.Fingerprint
	s.image.Architecture = found.Architecture
	s.image.IsOCI = found.Properties["type"] == "oci"
	s.readRegistry(ctx)
	s.verifyConfigMatches() // discards the registry's configuration if it belongs to another build than found
	s.checkReuse(found)
	// Refer to a pinned image by its digest, because the tag may have moved by the time GetAgain has to download the image again.
	isPinned, isConfiguredByTag := s.PinnedFingerprint != "", s.parsedName.Digest == "" && s.configuredSource.Alias != ""
	if isPinned && s.image.Digest != "" && isConfiguredByTag {
		s.image.Source.Alias = s.repository() + "@" + s.image.Digest
	}
	s.image.Version, s.image.IsVersionFromBuild = s.resolveVersion(found)
}

// validate returns an error if the App cannot use the image.
func (s *lookup) validate(ctx context.Context) *Error {
	containerArguments := s.App.Container.Differences(renderer.Container{}) // the names of those that are set, such as command
	if !s.image.IsOCI && len(containerArguments) > 0 {
		return &Error{
			Refused: true, Op: "use its image", Advice: "Remove these arguments, or use a container image such as \"docker:nginx:1.28\".",
			Cause: fmt.Errorf("%q is a system image, but these arguments require a container image: %s", s.App.Image, strings.Join(containerArguments, ", ")),
		}
	}
	for _, p := range append(s.incompatibilities(), s.versionProblems(ctx)...) {
		if p.WarningTitle == "" { // an error, not a warning
			return &Error{Refused: true, Op: "start the rollout", Cause: p.Err}
		}
	}
	return nil
}

// checkReuse detects that the server has reused an earlier download with the same layers in place of the requested image, so that its
// copy may have the wrong command and variables. If the correct configuration is known, checkReuse sets Image.MayBeOtherBuild. Otherwise it can only record
// a warning.
//
// Some releases of Incus compute the fingerprint from the layers alone (see identifiesByLayers). To them, two builds that differ only in their
// configuration are the same image.
func (s *lookup) checkReuse(found *incus.Image) {
	downloadedAs := found.Properties["id"] // the name under which the server first downloaded the image
	if s.image.Digest != "" && strings.HasSuffix(downloadedAs, "@"+s.image.Digest) {
		return // it was downloaded as exactly this build
	}

	// If the registry could not be read, use the configuration that an existing instance has recorded.
	if known := s.recordedConfig(); s.configErr != nil && known != nil && found.Fingerprint == fingerprintOfLayers(known.Layers) {
		s.image.Config = known
		s.configErr = nil
	}
	if config := s.image.Config; config != nil {
		s.image.MayBeOtherBuild = found.Fingerprint == fingerprintOfLayers(config.Layers)
		return
	}

	hasOtherName := downloadedAs != "" && downloadedAs != s.configuredSource.Alias
	isUnpinnedContainerImage := s.configuredSource.Protocol == "oci" && s.PinnedFingerprint == ""
	if isUnpinnedContainerImage && hasOtherName && identifiesByLayers(s.server) {
		s.reuseWarning = fmt.Errorf("the server's Incus %s uses the image that it downloaded as %q for %q, because both have the same files. "+
			"If they differ in their command or variables, the instances get the old ones. In that case, apply with -replace "+
			"when the provider can read the registry", s.server.Environment.ServerVersion, downloadedAs, s.configuredSource.Alias)
	}
}

// identifiesByLayers reports whether the server may give the same fingerprint to container images that differ only in their configuration.
// Incus 6.19 to 7.5.1 do, except for Debian's 7.0.2-4. No API extension announces the start or the end of this behaviour, so the
// function tests for unrelated extensions that were added in the same builds.
func identifiesByLayers(server *incus.Server) bool {
	hashesLayers, alsoHashesDigest := server.HasExtension("storage_volume_full"), server.HasExtension("network_allocations_project")
	return hashesLayers && !alsoHashesDigest
}
