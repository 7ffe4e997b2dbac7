package image

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"regexp"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/incus"
	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file determines the version of the software in an image, and checks it against the App's `version` argument and the version that the App runs
// now. A build is one of the images that a tag has pointed to. With follow_tag, the App is updated to each new build of its tag. Kind is the App's type.

// ubuntuRelease matches a version label that an image has inherited from an Ubuntu base image, such as "24.04". Only the format distinguishes it from
// the application's own version: Ubuntu's other labels change between releases, and an image may overwrite any of them.
var ubuntuRelease = regexp.MustCompile(`^\d\d\.(04|10)$`)

// Version returns the version of the software in an image, or "" if it is unknown. If the App type implements renderer.VersionReader, its result is
// used. Otherwise the version comes from an environment variable (see officialVersion), or else from the label org.opencontainers.image.version.
// config may be nil.
func Version(kind renderer.Renderer, repository string, config *app.ImageConfig) string {
	if config == nil {
		return ""
	}

	label := config.Labels["org.opencontainers.image.version"]
	if ubuntuRelease.MatchString(label) {
		label = ""
	}
	text := cmp.Or(officialVersion(repository, config), label)
	if reader, knows := kind.(renderer.VersionReader); knows {
		text = reader.ImageVersion(config.Env)
	}

	if _, err := version.ParseFor(kind.Type().Versions, text); err != nil {
		return ""
	}
	return text
}

// packagingAffixes matches the prefix and suffix that Debian packages add to a version, as in "1:11.8.3+maria~ubu2404" and "17.6-1.pgdg13+1".
var packagingAffixes = regexp.MustCompile(`^\d+:|(\+|-\d).*`)

// officialVersion returns the version from a variable that is named after the image, such as REDIS_VERSION for "redis". Docker's official images have
// no version label, and may be run by a generic App type, which cannot read versions itself.
func officialVersion(repository string, config *app.ImageConfig) string {
	variable := strings.ToUpper(strings.ReplaceAll(path.Base(repository), "-", "_")) + "_VERSION"
	if config.Env["PGDATA"] != "" { // PostgreSQL, including images that add an extension
		variable = "PG_VERSION"
	}
	text := packagingAffixes.ReplaceAllString(config.Env[variable], "")
	if _, err := version.Parse(text); err != nil {
		return ""
	}
	return text
}

// resolveVersion returns the version to record on new instances, and whether that version was read from the build of a followed tag.
// A fixed tag refers to a single build, so the configured version takes precedence. A followed tag refers to many builds over time, so each build
// gets the version that it declares, if the plan allows that (ReadsVersion). An instance of the same build may have recorded that version already.
func (s *lookup) resolveVersion(found *incus.Image) (text string, isFromBuild bool) {
	for _, i := range s.Seen.Instances() {
		isSameBuild := i.Tags.Image == s.image.Fingerprint && i.Tags.Digest == s.image.Digest
		wasReadFromBuild := i.Tags.OwnVersion
		if s.Plan.ReadsVersion && wasReadFromBuild && isSameBuild {
			return i.Tags.Version, true
		}
	}

	declared := Version(s.Kind, s.repository(), s.image.Config)
	if s.Plan.ReadsVersion && FitsTag(s.parsedName, declared) {
		return declared, true
	}
	return cmp.Or(s.App.Version, found.Properties["version"], declared), false
}

// FitsTag reports whether the version that a build declares is plausible for the followed tag. The check is needed because the version label may be
// inherited from the base image.
func FitsTag(ref version.Image, declared string) bool {
	var noPolicy *version.Policy // compare without the version rules of an App type
	return declared != "" && (ref.Version == "" || version.SameMajor(noPolicy, ref.Version, declared))
}

// CheckStep returns an error if the policy forbids replacing instances of version from with version to. It also returns an error if the step
// needs a major upgrade, and none is planned. Unknown versions are allowed.
func CheckStep(policy *version.Policy, from, to string, plansMajorUpgrade bool) error {
	switch v := version.CheckStep(policy, from, to); {
	case !v.Allowed:
		return fmt.Errorf("it contains version %s, and the App runs %s: %s", to, from, v.Refusal())
	case v.Upgrade && !plansMajorUpgrade:
		return fmt.Errorf("it contains version %s, and the App runs %s. That requires a major upgrade, which was not planned. "+
			"To upgrade, first set `version` to %q with the previous image and apply. Then change `image` and set `version` to %q", to, from, from, to)
	}
	return nil
}

// versionProblems compares the version in the image with the configured version, and with the versions that the App runs now. This is needed because
// plans are based on the image tag and the `version` argument, which can be wrong. Labels can be wrong too, so a mismatch is an error only if the App
// type itself has read the version, and otherwise a warning.
func (s *lookup) versionProblems(ctx context.Context) []inventory.Problem {
	if !s.image.IsOCI || !s.Plan.Has(plan.Create, plan.Replace) || s.Seen.Upgrading() { // an interrupted upgrade has instances of both versions
		return nil
	}

	_, isReliable := s.Kind.(renderer.VersionReader)
	inImage := Version(s.Kind, s.repository(), s.image.Config)
	if s.image.Config == nil { // the registry's description of the image is not available
		inImage = s.versionOnServer(ctx, s.image.Fingerprint)
	}
	if inImage == "" {
		return nil
	}

	const asError, asWarning = true, false
	problem := func(isError bool, err error) []inventory.Problem {
		p := inventory.Problem{Err: fmt.Errorf("image %q: %w", s.App.Image, err)}
		if !isError {
			p.WarningTitle = "Version found in the image"
		}
		return []inventory.Problem{p}
	}

	majorDiffers := !version.SameMajor(s.Kind.Type().Versions, s.App.Version, inImage)
	// The configured version comes from the `version` argument, unless it is the version in the image tag.
	fromArgument := s.App.Version != s.parsedName.VersionFor(s.Kind.Type().Versions) && s.App.Version != s.parsedName.Version
	argumentIsWrong := majorDiffers && fromArgument && isReliable
	// A wrong argument is an error, unless the image is pinned to a fingerprint, or the App already runs the major version that is in the image.
	if isPinned := s.PinnedFingerprint != ""; argumentIsWrong && !isPinned && !s.runsSameMajor(ctx, inImage) {
		return problem(asError, fmt.Errorf("it contains version %s, but `version` is %q. Correct `version`, or choose another image", inImage, s.App.Version))
	}

	// Check the step from each running version, unless the plan also returns the data to an earlier restore point.
	for _, from := range s.replacedVersions(ctx) {
		if err := CheckStep(s.Kind.Type().Versions, from, inImage, s.Plan.Strategy == plan.MajorUpgrade); err != nil && !s.IsReturn {
			return problem(isReliable, err)
		}
	}

	// A remaining mismatch misleads later plans, unless the new instances get their version from the image.
	if majorDiffers && (fromArgument || isReliable) && !s.Plan.ReadsVersion {
		return problem(asWarning, fmt.Errorf("it contains version %s, but plans assume %s. Set `version` to %q", inImage, s.App.Version, inImage))
	}
	return nil
}

// runsSameMajor reports whether the App already runs the major version of release, in which case a wrong `version` argument does no harm.
func (s *lookup) runsSameMajor(ctx context.Context, release string) bool {
	all := s.replacedVersions(ctx)
	return s.Plan.Strategy != plan.MajorUpgrade && len(all) > 0 && version.SameMajor(s.Kind.Type().Versions, all[0], release)
}

// replacedVersions returns the versions of the instances that the plan replaces, once for each image other than the new image.
func (s *lookup) replacedVersions(ctx context.Context) []string {
	var all []string
	seen := map[string]bool{s.image.Fingerprint: true}
	for _, t := range s.Plan.Tasks {
		if t.Action != plan.Replace || t.Current == nil || seen[t.Current.Tags.Image] {
			continue
		}
		seen[t.Current.Tags.Image] = true
		if from := cmp.Or(s.versionOnServer(ctx, t.Current.Tags.Image), t.Current.Tags.Version); from != "" {
			all = append(all, from)
		}
	}
	return all
}

// versionOnServer returns the version that the App type finds in the server's copy of an image, or "".
func (s *lookup) versionOnServer(ctx context.Context, fingerprint string) string {
	if _, ok := s.Kind.(renderer.VersionReader); !ok || fingerprint == "" {
		return ""
	}
	runtime, err := s.Incus.GetImageRuntime(ctx, fingerprint)
	if err != nil {
		return "" // the image is gone, or is a system image
	}
	return Version(s.Kind, s.repository(), &app.ImageConfig{Env: runtime.Env})
}
