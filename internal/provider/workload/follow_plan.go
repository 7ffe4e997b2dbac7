package workload

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// tagPlan is the part of a plan that concerns a followed tag.
type tagPlan struct {
	record  follow.Record
	update  *follow.Update // nil unless the plan updates to the tag's latest build
	decided follow.Tag
}

// decideImage plans the rollout and the attributes of its image.
func (p *Planning) decideImage(c *Common) {
	returns := p.Draft.Want.GoesBackTo(p.seen) != ""
	if returns {
		p.decide(p.seen)
	}

	build := p.presentBuild()
	switch {
	case !returns:
		build = p.followTag(build)
	case p.Plan.Reforms(): // a cluster keeps its build
		p.decideFor(build.Digest)
	default: // the apply takes the build from the restore point
		return
	}

	if fingerprint := p.Draft.Want.Expected.Fingerprint; fingerprint != "" {
		c.ImageFingerprint = types.StringValue(fingerprint)
	}
	state := p.State.Shared()
	switch {
	case !p.Draft.Want.FollowTag, build.Digest == "" && (p.Creates() || c.ImageFingerprint.IsUnknown()):
	case build.Digest == state.ImageDigest.ValueString():
		c.ImageDigest, c.ImageVersion = state.ImageDigest, state.ImageVersion
	case build.Content == "":
		c.ImageDigest = outcome.Text(build.Digest) // the apply reads the version
	default:
		c.ImageDigest, c.ImageVersion = outcome.Text(build.Digest), outcome.Text(build.Version)
	}
}

// presentBuild returns the build of a followed tag that the workload runs. It has no digest if that is unknown, as for a new name.
func (p *Planning) presentBuild() follow.Build {
	d := p.Draft
	record := &p.tag.record
	state := p.State.Shared()
	if !d.Want.FollowTag || p.New() {
		return follow.Build{}
	}
	if i := record.Newest(p.seen, p.rendered, d.hasData(record)); i != nil && i.Tags.Digest != "" {
		return record.Known(i.Tags.Digest)
	}
	if d.Want.HasImage(state.Image.ValueString()) {
		return record.Known(state.ImageDigest.ValueString())
	}
	return follow.Build{}
}

// decideFor plans the rollout with a digest of the image, or with any if digest is empty.
func (p *Planning) decideFor(digest string) {
	p.Draft.expectDigest(p.tag.record, digest)
	p.Draft.Want.Expected.Fingerprint = p.pinned(digest)
	p.decide(p.seen)
}

// followTag plans the update to the tag's latest build if nothing speaks against it. It returns the build that the workload gets.
func (p *Planning) followTag(present follow.Build) follow.Build {
	p.decideFor(present.Digest)
	record := p.tag.record
	record.Present = present
	p.Draft.tags.OnlyTroubles = p.Connection.Known() && p.Connection.ChecksHealth
	p.tag.decided = p.Draft.tags.Decide(map[string]follow.Record{p.Draft.Want.App.Image: record}, p.tryUpdate)[0]
	if p.tag.update != nil && p.tag.decided.Held == "" {
		return p.tag.decided.Latest
	}

	p.tag.update = nil
	p.Draft.keepVersion(p.tag.record, present.Digest, p.seen)
	p.decideFor(present.Digest)
	return present
}

// tryUpdate plans the update to the latest build of a tag, and returns the objection to it.
func (p *Planning) tryUpdate(tag follow.Tag) string {
	d, record := p.Draft, &p.tag.record
	without := *p.Plan
	p.decideFor(tag.Latest.Digest)
	if !p.Replaces() { // a workload without instances gets its present build first, so that the update has something to roll back to
		return ""
	}

	name, _ := version.ParseImage(d.Want.App.Image)
	p.tag.update = &follow.Update{
		From: cmp.Or(tag.Present.Version, record.Present.Version), To: tag.Latest.Version,
		Tagged: name.VersionFor(without.Versions) != "", Asked: d.Want.App.Version != d.Want.Prior.Version,
		Data: d.mayConvertData(record, *p.Plan), Plan: *p.Plan, Without: without,
		Database: record.Present.Contains(), NextDatabase: tag.Latest.Contains(), Written: d.Want.App.Version,
	}
	return p.tag.update.HoldReason()
}

// shown returns the plan for the attribute rollout_plan. After a tag has moved, the images have more precise versions than the tag.
func (p *Planning) shown() plan.Plan {
	shown := *p.Plan
	if u := p.tag.update; u != nil {
		from, to := follow.ShownVersions(p.Draft.Want.App.Image, u.From, u.To, "")
		shown.From, shown.To = cmp.Or(from, shown.From), cmp.Or(to, shown.To)
		shown.Change, _ = version.Classify(shown.Versions, shown.From, shown.To)
	}
	return shown
}

// withKnownVersion returns the plan for the attributes of the replicas. The refresh has read the version of a moved tag.
func (p *Planning) withKnownVersion() plan.Plan {
	known := *p.Plan
	ref, _ := version.ParseImage(p.Draft.Want.App.Image)
	if u := p.tag.update; u != nil && known.ReadsVersion && image.FitsTag(ref, u.To) {
		known.To, known.ReadsVersion = u.To, false
	}
	return known
}

// heldBack returns the warning about a tag that the plan doesn't follow.
func (p *Planning) heldBack() diag.Diagnostics {
	if p.tag.decided.Held == "" {
		return nil
	}
	a := p.Draft.Want.App
	return diag.Diagnostics{diag.NewWarningDiagnostic(app.HeldTitle,
		fmt.Sprintf("%s %q is not updated to %s of %q: %s", p.Noun, a.Name, p.tag.decided.Latest, a.Image, sentence.End(p.tag.decided.Held)))}
}

// tolerate turns errors into warnings if only a moved tag causes new instances. An error in a plan would also block all other resources.
func (p *Planning) tolerate(diags diag.Diagnostics) diag.Diagnostics {
	if p.tag.update == nil || p.tag.update.Without.Has(plan.Create, plan.Replace) {
		return diags
	}
	return Postpone(diags)
}

// Postpone turns the errors of a plan into a warning that the apply will fail.
func Postpone(diags diag.Diagnostics) diag.Diagnostics {
	if !diags.HasError() {
		return diags
	}
	var details []string
	for _, d := range diags.Errors() {
		details = append(details, d.Detail())
	}
	return append(diags.Warnings(), diag.NewWarningDiagnostic("Update will fail", strings.Join(details, "\n\n")))
}
