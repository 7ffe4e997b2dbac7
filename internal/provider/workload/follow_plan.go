package workload

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/sentence"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/plan"
)

// tagPlan is the part of a plan that concerns a followed tag.
type tagPlan struct {
	record follow.Record
	update *follow.Update // nil unless the plan updates to the tag's latest build
	held   string         // why it doesn't, although the tag has moved
}

// decideImage plans the rollout and the attributes of its image.
func (p *Planning) decideImage(c *Common) {
	if p.Draft.Want.GoesBackTo(p.seen) != "" {
		p.decide(p.seen) // the apply takes the build from the restore point
		return
	}
	present := p.presentBuild()
	p.decideFor(present.Digest)
	build := present
	if p.followTag(present) {
		build = p.tag.record.Latest
	} else {
		p.Draft.keepVersion(p.tag.record, present.Digest, p.seen)
		p.decide(p.seen)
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

// followTag plans the update to the tag's latest build if nothing speaks against it, and reports whether it has.
func (p *Planning) followTag(present follow.Build) bool {
	d, record := p.Draft, &p.tag.record
	if record.RolledBack() {
		p.tag.held = "this build was rolled back or refused. To try it again, set follow_tag_retry to a new value, such as today's date"
		return false
	}
	if !record.Moved(present) {
		return false
	}
	without := *p.Plan
	p.decideFor(record.Latest.Digest)
	name, _ := version.ParseImage(d.Want.App.Image)
	update := follow.Update{
		From: cmp.Or(present.Version, record.Present.Version), To: record.Latest.Version,
		Tagged: name.VersionFor(without.Versions) != "", Asked: d.Want.App.Version != d.Want.Prior.Version,
		Data: d.mayConvertData(record, *p.Plan), Plan: *p.Plan, Without: without,
		Database: record.Present.Contains(), NextDatabase: record.Latest.Contains(), Written: d.Want.App.Version,
	}
	// A workload without instances gets its present build first, so that the update has something to roll back to.
	if p.Replaces() {
		p.tag.held = update.Objection()
		if p.tag.held == "" {
			p.tag.update = &update
			return true
		}
	}
	p.decideFor(present.Digest)
	return false
}

// shown returns the plan for the attribute rollout_plan. After a tag has moved, the images have more precise versions than the tag.
func (p *Planning) shown() plan.Plan {
	shown := *p.Plan
	if u := p.tag.update; u != nil {
		shown.From, shown.To = cmp.Or(u.From, shown.From), cmp.Or(u.To, shown.To)
		shown.Change, _ = version.Classify(shown.Versions, shown.From, shown.To)
	}
	return shown
}

// heldBack returns the warning about a tag that the plan doesn't follow.
func (p *Planning) heldBack() diag.Diagnostics {
	if p.tag.held == "" {
		return nil
	}
	a := p.Draft.Want.App
	return diag.Diagnostics{diag.NewWarningDiagnostic("Update held back",
		fmt.Sprintf("%s %q is not updated to %s of %q: %s", p.Noun, a.Name, p.tag.record.Latest, a.Image, sentence.End(p.tag.held)))}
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
