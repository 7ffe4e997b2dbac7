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

// Awaits reports whether the argument "version" accepts another build than the present one. Instances of the present build don't get it.
func (r *Record) Awaits(written string) bool {
	if written == "" || r.Present.hasVersion(written) {
		return false
	}

	wasRejected := r.Rejected != nil && r.Rejected.hasVersion(written)
	isPending := slices.ContainsFunc(r.Pending, func(s PendingBuild) bool { return s.hasVersion(written) })
	isKnown := wasRejected || isPending || r.Latest.hasVersion(written)
	return isKnown || !version.SameMajor(nil, written, r.Present.Version)
}

// hasVersion reports whether a text is the build's version, or its first numbers.
func (b Build) hasVersion(text string) bool {
	rest, begins := strings.CutPrefix(strings.TrimPrefix(b.Version, "v"), strings.TrimPrefix(text, "v"))
	return begins && strings.IndexAny(rest, "0123456789") != 0
}

// ShownVersions returns the versions that a plan shows for two builds of an image. The labels of the builds count only if they fit the tag,
// because the instances get no other version. Otherwise both have the configured one.
func ShownVersions(name, from, to, configured string) (shownFrom, shownTo string) {
	ref, _ := version.ParseImage(name)
	shown := func(told string) string {
		if told == "" || image.FitsTag(ref, told) {
			return told
		}
		return configured
	}
	return shown(from), shown(to)
}

// VersionWarnings names the changes of version that only the images tell, and the followed images whose major versions can't be held back.
func VersionWarnings(ctx context.Context, e *rollout.Engine, apps []rollout.Planned) (all []inventory.Problem) {
	hasData := slices.ContainsFunc(apps, func(a rollout.Planned) bool { return mayConvertData(e, a) })
	for _, a := range apps {
		all = append(all, versionBehindName(ctx, e, a, hasData)...)
	}
	if !hasData {
		return all
	}

	for _, a := range apps {
		begins := a.Want.Prior.Config == nil || !a.Want.Prior.Config.FollowTag
		isDue := begins || a.Plan.Has(plan.Create, plan.Replace)
		if !a.Want.FollowTag || !isDue || !lacksVersion(ctx, e, a.Want) {
			continue
		}

		notice := inventory.Warning("Followed image has no version", "%q doesn't say which version it contains. A new major version is "+
			"therefore not held back, although it may convert the data. To avoid that, follow a tag that names the major version", a.Want.App.Image)
		if !a.Plan.ChangesDigest(a.Want.Expected) {
			notice.Kind = app.Once
		}
		all = append(all, notice)
	}
	return all
}

// versionBehindName classifies an edit to an image whose name tells no version, such as "latest". The values of a plan can't depend on the
// registry, so the plan can't keep the old build. It refuses a major version that a followed tag would hold back.
func versionBehindName(ctx context.Context, e *rollout.Engine, a rollout.Planned, hasData bool) []inventory.Problem {
	before, from := a.Want.Prior.Config, a.Plan.From
	isEdited := before != nil && !a.Want.HasImage(before.App.Image) && a.Plan.Has(plan.Replace)
	if !isEdited || from == "" || a.Plan.RestorePoint != "" {
		return nil
	}
	build, isRead := buildBehindName(ctx, e, a.Want)
	if !isRead || build.Version == "" || build.Version == from {
		return nil
	}

	hasOwnRules := a.Plan.Versions != nil || build.Contains().Software != ""
	update := Update{From: from, To: build.Version, Data: hasData, Plan: plan.Plan{To: a.Plan.To}}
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

func mayConvertData(e *rollout.Engine, a rollout.Planned) bool {
	var record Record
	record.RecordDevices(a.Seen)
	if record.HasData(a.Want.App) || len(a.Want.Neighbours.Stores) > 0 {
		return true
	}

	kind, err := e.Types.Get(a.Want.App.Type)
	return err == nil && !a.Want.App.IsService() && preflight.ConnectsByName(kind, a.Want.App, a.Plan)
}

// lacksVersion reports whether neither the name of an image nor its build has a version.
func lacksVersion(ctx context.Context, e *rollout.Engine, want plan.Request) bool {
	build, isRead := buildBehindName(ctx, e, want)
	return isRead && !strings.Contains(want.App.Image, "@") && build.Version == "" && build.Contains().Software == ""
}

// buildBehindName reads the build of an image whose name has no version. Other checks report an image that can't be read.
func buildBehindName(ctx context.Context, e *rollout.Engine, want plan.Request) (_ Build, isRead bool) {
	kind, err := e.Types.Get(want.App.Type)
	source, inRegistry := SourceOf(e, want.App.Image, kind)
	if err != nil || !inRegistry {
		return Build{}, false
	}
	name, _ := version.ParseImage(want.App.Image) // SourceOf has checked it
	if _, err := version.ParseFor(kind.Type().Versions, name.Tag); err == nil || name.Version != "" {
		return Build{}, false
	}

	build, err := source.read(ctx, cmp.Or(want.Expected.Digest, source.Name.Reference))
	return build, err == nil
}
