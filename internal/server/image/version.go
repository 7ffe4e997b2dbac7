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

// ubuntuRelease matches the version label that images inherit from Ubuntu's. Only its form tells it from an application's own: the other labels of
// Ubuntu change between its releases, and an image may overwrite any of them.
var ubuntuRelease = regexp.MustCompile(`^\d\d\.(04|10)$`)

// Version returns the version of the software in an image, or "" if the image doesn't say. An App type that knows its images decides.
// For other types, a variable does, or else the label org.opencontainers.image.version. config may be nil.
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

// packaging matches what Debian's packages add to a version, as in "1:11.8.3+maria~ubu2404" and "17.6-1.pgdg13+1".
var packaging = regexp.MustCompile(`^\d+:|(\+|-\d).*`)

// officialVersion returns the version in a variable such as REDIS_VERSION of the image "redis". Docker's official images have no label for
// it, and a generic App type may run them.
func officialVersion(repository string, config *app.ImageConfig) string {
	variable := strings.ToUpper(strings.ReplaceAll(path.Base(repository), "-", "_")) + "_VERSION"
	if config.Env["PGDATA"] != "" { // also images that add an extension
		variable = "PG_VERSION"
	}
	text := packaging.ReplaceAllString(config.Env[variable], "")
	if _, err := version.Parse(text); err != nil {
		return ""
	}
	return text
}

// versionOf returns the version that the instances of an image get, and app.KeyOwnVersion. A fixed tag stands for one build, so the
// configuration tells its version. A followed tag stands for many, and each of them keeps the one that it tells.
func (s *search) versionOf(found *incus.Image) (text string, isOwn bool) {
	for _, i := range s.Seen.Instances() {
		if s.Plan.ReadsVersion && i.Tags.OwnVersion && i.Tags.Image == s.image.Fingerprint && i.Tags.Digest == s.image.Digest {
			return i.Tags.Version, true
		}
	}

	told := Version(s.Kind, s.repository(), s.image.Config)
	if s.Plan.ReadsVersion && FitsTag(s.ref, told) {
		return told, true
	}
	return cmp.Or(s.App.Version, found.Properties["version"], told), false
}

// FitsTag reports whether a build of a followed tag keeps the version that it tells. A label may be that of the base image.
func FitsTag(ref version.Image, told string) bool {
	return told != "" && (ref.Version == "" || version.SameMajor(nil, ref.Version, told))
}

// CheckStep returns an error if instances can't be replaced from one version to another. upgrades reports whether the rollout is a major
// upgrade. Unknown versions pass.
func CheckStep(policy *version.Policy, from, to string, upgrades bool) error {
	switch v := version.CheckStep(policy, from, to); {
	case !v.Allowed:
		return fmt.Errorf("it contains version %s, and the App runs %s: %s", to, from, v.Refusal())
	case v.Upgrade && !upgrades:
		return fmt.Errorf("it contains version %s, and the App runs %s. That requires a major upgrade, which was not planned. "+
			"To upgrade, first set `version` to %q with the previous image and apply. Then change `image` and set `version` to %q", to, from, from, to)
	}
	return nil
}

// versionProblems compares the version in the image with the configured one, and with those that the App runs. Plans are made from tags and
// the argument "version", which can be wrong. Labels can be wrong too, so only a version that the App type has read causes a refusal.
func (s *search) versionProblems(ctx context.Context) []inventory.Problem {
	if !s.image.Container || !s.Plan.Has(plan.Create, plan.Replace) || s.Seen.Upgrading() { // an interrupted upgrade has instances of both versions
		return nil
	}
	_, certain := s.Kind.(renderer.VersionReader)
	has := Version(s.Kind, s.repository(), s.image.Config)
	if s.image.Config == nil {
		has = s.versionOnServer(ctx, s.image.Fingerprint)
	}
	if has == "" {
		return nil
	}
	problem := func(refuse bool, err error) []inventory.Problem {
		p := inventory.Problem{Err: fmt.Errorf("image %q: %w", s.App.Image, err)}
		if !refuse {
			p.WarningTitle = "Version found in the image"
		}
		return []inventory.Problem{p}
	}
	contradicted := !version.SameMajor(s.Kind.Type().Versions, s.App.Version, has)
	argument := s.App.Version != s.ref.VersionFor(s.Kind.Type().Versions) && s.App.Version != s.ref.Version
	if contradicted && argument && certain && s.Fingerprint == "" && !s.runs(ctx, has) {
		return problem(true, fmt.Errorf("it contains version %s, but `version` is %q. Correct `version`, or choose another image", has, s.App.Version))
	}
	for _, from := range s.replacedVersions(ctx) {
		if err := CheckStep(s.Kind.Type().Versions, from, has, s.Plan.Strategy == plan.MajorUpgrade); err != nil && s.Plan.RestorePoint == "" {
			return problem(certain, err)
		}
	}
	if contradicted && (argument || certain) && !s.Plan.ReadsVersion {
		return problem(false, fmt.Errorf("it contains version %s, but plans assume %s. Set `version` to %q", has, s.App.Version, has))
	}
	return nil
}

// runs reports whether the App already runs the major release of a version, so that a wrong argument "version" does no harm.
func (s *search) runs(ctx context.Context, release string) bool {
	all := s.replacedVersions(ctx)
	return s.Plan.Strategy != plan.MajorUpgrade && len(all) > 0 && version.SameMajor(s.Kind.Type().Versions, all[0], release)
}

// replacedVersions returns the version of each other image whose instances the plan replaces.
func (s *search) replacedVersions(ctx context.Context) []string {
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
func (s *search) versionOnServer(ctx context.Context, fingerprint string) string {
	if _, ok := s.Kind.(renderer.VersionReader); !ok || fingerprint == "" {
		return ""
	}
	runtime, err := s.Incus.GetImageRuntime(ctx, fingerprint)
	if err != nil {
		return "" // the image is gone, or is a system image
	}
	return Version(s.Kind, s.repository(), &app.ImageConfig{Env: runtime.Env})
}
