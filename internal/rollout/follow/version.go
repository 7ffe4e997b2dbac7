package follow

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// Awaits reports whether the argument "version" accepts another build than the present one. Instances of the present build don't get it.
func (r *Record) Awaits(written string) bool {
	if written == "" || r.Present.hasVersion(written) {
		return false
	}

	wasRejected := r.Rejected != nil && r.Rejected.hasVersion(written)
	isPending := slices.ContainsFunc(r.Pending, func(s Sighting) bool { return s.hasVersion(written) })
	isKnown := wasRejected || isPending || r.Latest.hasVersion(written)
	return isKnown || !version.SameMajor(nil, written, r.Present.Version)
}

// hasVersion reports whether a text is the build's version, or its first numbers.
func (b Build) hasVersion(text string) bool {
	rest, begins := strings.CutPrefix(strings.TrimPrefix(b.Version, "v"), strings.TrimPrefix(text, "v"))
	return begins && strings.IndexAny(rest, "0123456789") != 0
}

// VersionNotices names the followed images of a group with data whose major versions can't be held back.
func VersionNotices(ctx context.Context, e *rollout.Engine, apps []rollout.Planned) (all []inventory.Problem) {
	if !slices.ContainsFunc(apps, func(a rollout.Planned) bool { return mayConvertData(e, a) }) {
		return nil
	}

	for _, a := range apps {
		begins := a.Want.Prior.Config == nil || !a.Want.Prior.Config.FollowTag
		isDue := begins || a.Plan.Has(plan.Create, plan.Replace)
		if !a.Want.FollowTag || !isDue || !lacksVersion(ctx, e, a.Want) {
			continue
		}

		notice := inventory.Notice("Followed image has no version", "%q doesn't say which version it contains. A new major version is "+
			"therefore not held back, although it may convert the data. To avoid that, follow a tag that names the major version", a.Want.App.Image)
		if !a.Plan.ChangesDigest(a.Want.Expected) {
			notice.Kind = app.Once
		}
		all = append(all, notice)
	}
	return all
}

func mayConvertData(e *rollout.Engine, a rollout.Planned) bool {
	var record Record
	record.NoteDevices(a.Seen)
	if record.HasData(a.Want.App) || len(a.Want.Neighbours.Stores) > 0 {
		return true
	}

	kind, err := e.Types.Get(a.Want.App.Type)
	return err == nil && !a.Want.App.IsService() && preflight.ConnectsByName(kind, a.Want.App, a.Plan)
}

// lacksVersion reports whether neither the name of an image nor its build has a version. Other checks report an image that can't be read.
func lacksVersion(ctx context.Context, e *rollout.Engine, want plan.Request) bool {
	kind, err := e.Types.Get(want.App.Type)
	source, inRegistry := SourceOf(e, want.App.Image, kind)
	if err != nil || !inRegistry {
		return false
	}

	_, err = version.ParseFor(kind.Type().Versions, source.Name.Reference)
	if err == nil || strings.Contains(want.App.Image, "@") {
		return false
	}

	build, err := source.read(ctx, cmp.Or(want.Expected.Digest, source.Name.Reference))
	return err == nil && build.Version == "" && build.Contains().Software == ""
}
