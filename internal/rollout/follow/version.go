package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file handles images whose name contains no version, such as "app:latest". Their version is known only from the metadata of each build.

// IsOtherVersion reports whether the `version` argument, whose value is configured, refers to a build other than the running one. The user sets it that way to
// accept an update, so the value must not be applied to the instances of the running build.
func (r *Record) IsOtherVersion(configured string) bool {
	if configured == "" || r.Running.hasVersion(configured) {
		return false
	}

	wasRejected := r.Rejected != nil && r.Rejected.hasVersion(configured)
	isPending := slices.ContainsFunc(r.Pending, func(s PendingBuild) bool { return s.hasVersion(configured) })
	isKnown := wasRejected || isPending || r.Latest.hasVersion(configured)
	// If no known build has the configured version, it refers to another build only if its major version differs from the running one. The nil selects
	// the general rules for versions, rather than those of an App type.
	return isKnown || !version.SameMajor(nil, configured, r.Running.Version)
}

// hasVersion reports whether text is the build's version or its leading components. For example, "1.2" matches 1.2.3, but not 1.20.
func (b Build) hasVersion(text string) bool {
	rest, begins := strings.CutPrefix(strings.TrimPrefix(b.Version, "v"), strings.TrimPrefix(text, "v"))
	continuesNumber := strings.IndexAny(rest, "0123456789") == 0
	return begins && !continuesNumber
}

// ShownVersions returns the versions that a plan displays for an update of the named image. from and to are the versions that the two builds declare. A
// declared version that doesn't fit the image's tag is not applied to the instances, so the configured version is shown in its place.
func ShownVersions(name, from, to, configured string) (shownFrom, shownTo string) {
	ref, _ := version.ParseImage(name)
	shown := func(declared string) string {
		if declared == "" || image.FitsTag(ref, declared) {
			return declared
		}
		return configured
	}
	return shown(from), shown(to)
}

// VersionWarnings reports version changes that are visible only in the images' metadata. If the workload has data, it also warns about followed images
// that declare no version, because their major updates can't be held back.
func VersionWarnings(ctx context.Context, e *rollout.Engine, apps []rollout.Planned) (all []inventory.Problem) {
	hasData := slices.ContainsFunc(apps, func(a rollout.Planned) bool { return mayConvertData(e, a) })
	for _, a := range apps {
		all = append(all, implicitVersionProblems(ctx, e, a, hasData)...)
	}
	if !hasData {
		return all
	}

	for _, a := range apps {
		startsFollowing := a.Want.Prior.Config == nil || !a.Want.Prior.Config.FollowTag
		shouldWarn := startsFollowing || a.Plan.Has(plan.Create, plan.Replace)
		if !a.Want.FollowTag || !shouldWarn || !lacksVersion(ctx, e, a.Want) {
			continue
		}

		warning := inventory.Warning("Followed image has no version", "%q doesn't say which version it contains. A new major version is "+
			"therefore not held back, although it may convert the data. To avoid that, follow a tag that names the major version", a.Want.App.Image)
		warning.Kind = app.ShownOnce
		all = append(all, warning)
	}
	return all
}

// implicitVersionProblems reports the version change that results when the user edits `image` to a name without a version, such as "latest". Normally
// that is a warning. It is an error if follow_tag would hold back such an update. Holding it back silently is no option here: only the registry shows
// the new version, and the values in a Terraform plan must not depend on the registry.
func implicitVersionProblems(ctx context.Context, e *rollout.Engine, a rollout.Planned, hasData bool) []inventory.Problem {
	before, from := a.Want.Prior.Config, a.Plan.From // the configuration of the previous apply, and the running version
	isEdited := before != nil && !a.Want.HasImage(before.App.Image) && a.Plan.Has(plan.Replace)
	if !isEdited || from == "" || a.Plan.RestorePoint != "" {
		return nil
	}
	build, isRead := readUnversionedBuild(ctx, e, a.Want)
	if !isRead || build.Version == "" || build.Version == from {
		return nil
	}

	// App types with a version policy, and known databases, have their own version checks.
	hasOwnRules := a.Plan.Versions != nil || build.DatabaseOrZero().Software != ""
	update := Update{From: from, To: build.Version, HasData: hasData, Plan: plan.Plan{To: a.Plan.To}}
	if why := update.HoldReason(); why != "" && a.Want.FollowTag && !hasOwnRules {
		if service := a.Want.App.Config[app.KeyService]; service != "" {
			why += fmt.Sprintf(". In a stack, `version` is in overrides[%q]", service)
		}
		return []inventory.Problem{inventory.Refusal("%q has version %s: %s", a.Want.App.Image, build.Version, why)}
	}

	change, _ := version.Classify(a.Plan.Versions, from, build.Version)
	return []inventory.Problem{inventory.Warning("Version found in the image", "with %q, the version changes: %s",
		a.Want.App.Image, plan.VersionText(from, build.Version, change))}
}

// mayConvertData reports whether a new version of the App could convert persistent data, either its own or data that it keeps in another App.
func mayConvertData(e *rollout.Engine, a rollout.Planned) bool {
	var record Record
	record.RecordDevices(a.Seen)
	writesToOtherStacks := len(a.Want.Neighbours.Stores) > 0 || a.Want.Neighbours.NamesDatabase
	if record.HasData(a.Want.App) || writesToOtherStacks {
		return true
	}

	// An App that connects to another App by name may keep its data there, as in a database.
	kind, err := e.Types.Get(a.Want.App.Type)
	return err == nil && !a.Want.App.IsService() && preflight.ConnectsByName(kind, a.Want.App, a.Plan)
}

// lacksVersion reports whether neither the name of an image nor its metadata contains a version. Images that are pinned to a digest, and known
// databases, don't count.
func lacksVersion(ctx context.Context, e *rollout.Engine, want plan.Request) bool {
	build, isRead := readUnversionedBuild(ctx, e, want)
	return isRead && !strings.Contains(want.App.Image, "@") && build.Version == "" && build.DatabaseOrZero().Software == ""
}

// readUnversionedBuild fetches the build of an image whose name contains no version. isRead is false if the name has a version, or if the image can't be
// read, which other checks report.
func readUnversionedBuild(ctx context.Context, e *rollout.Engine, want plan.Request) (_ Build, isRead bool) {
	kind, err := e.Types.Get(want.App.Type)
	source, inRegistry := SourceOf(e, want.App.Image, kind)
	if err != nil || !inRegistry {
		return Build{}, false
	}
	name, _ := version.ParseImage(want.App.Image) // SourceOf has validated the name
	// The name has a version if the App type's version policy can parse the tag, or if ParseImage has found one.
	if _, err := version.ParseFor(kind.Type().Versions, name.Tag); err == nil || name.Version != "" {
		return Build{}, false
	}

	build, err := source.fetchBuild(ctx, cmp.Or(want.Expected.Digest, source.Name.Reference))
	return build, err == nil
}
