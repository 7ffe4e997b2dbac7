package workload

import (
	"context"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/outcome"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/follow"
	"github.com/homelabops/terraform-provider-homelabops/internal/rollout/preflight"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/inventory"
	"github.com/homelabops/terraform-provider-homelabops/internal/server/plan"
)

// This file implements follow_tag during a refresh and an apply; follow_plan.go has the plan. With follow_tag, a workload is updated when its image tag
// points to a new build, which is identified by its digest. The refresh queries the registry, and saves the result as a follow.Record in private state for
// the plan and the apply.

// tagKey is the private state key for the storedTag.
const tagKey = "tag"

// storedTag is a follow.Record in private state.
type storedTag struct {
	Format int `json:"format"`
	follow.Record
}

// loadTagRecord returns the saved record of the tag that d follows. before is the configuration in the state. The record is empty unless both
// configurations follow the same tag.
func loadTagRecord(ctx context.Context, from outcome.Private, d, before *Draft) (follow.Record, diag.Diagnostics) {
	if !d.Want.FollowTag || !before.Want.FollowTag || !d.Want.HasImage(before.Want.App.Image) {
		return follow.Record{}, nil
	}
	var stored storedTag
	kept, diags := outcome.Load(ctx, from, tagKey, &stored)
	if !kept {
		return follow.Record{}, diags
	}
	return stored.Record, diags
}

func saveTagRecord(ctx context.Context, to outcome.PrivateSetter, record follow.Record) diag.Diagnostics {
	return outcome.Save(ctx, to, tagKey, storedTag{app.Format, record})
}

// hasData reports whether the instances pass any state on to the instances that replace them: through storage, or because the workload's class is not
// stateless.
func (d *Draft) hasData(record *follow.Record) bool {
	class, _ := d.Class()
	return record.HasData(d.Want.App) || !class.Atomic()
}

// mayConvertData reports whether a new version could change persistent data, either the workload's own or that of an upstream such as its database.
func (d *Draft) mayConvertData(record *follow.Record, p plan.Plan) bool {
	a := d.Want.App
	return record.HasData(a) || p.Class.Rolls() || preflight.ConnectsByName(d.Renderer, a, p)
}

// refreshTag looks up a followed tag in its registry, updates the image attributes in c, and saves the record. A registry error is only a warning.
func (r *Resource) refreshTag(ctx context.Context, from outcome.Private, to outcome.PrivateSetter, c *Common, d *Draft, now inventory.App) diag.Diagnostics {
	source, ok := follow.SourceOf(r.Connection.Reader, d.Want.App.Image, d.Renderer)
	if !d.Want.FollowTag || !ok {
		return nil
	}

	record, diags := loadTagRecord(ctx, from, d, d)
	record.RecordDevices(now)

	// Prefer the build that the instances run over the build in the state, unless they run the same image and have no recorded digest.
	digest := c.ImageDigest.ValueString()
	newest := record.Newest(now, d.Render(), d.hasData(&record))
	if newest != nil && (newest.Tags.Digest != "" || newest.Tags.Image != c.ImageFingerprint.ValueString()) {
		digest, c.ImageFingerprint = newest.Tags.Digest, outcome.Text(newest.Tags.Image)
	}

	if err := record.Refresh(ctx, source, digest, c.ImageFingerprint.ValueString()); err != nil {
		diags.Append(outcome.Warnings(r.Noun, d.Want.App.Name, app.Warnings{r.TagNotChecked(d.Want.App.Image, source, err)})...)
	}
	d.tags.OnlyTroubles = r.Connection.ChecksHealth
	record.Recall(now.First(), d.tags.Retry)
	record.Track(ctx, source, d.tags, r.Connection.Reader.Clock.Now(), now.First())

	c.ImageDigest, c.ImageVersion = outcome.Text(record.Present.Digest), outcome.Text(record.Present.Version)
	return append(diags, saveTagRecord(ctx, to, record)...)
}

// expectDigest makes the rollout replace all instances that don't run the build with this digest. There is one exception: if the build was rolled back
// after some replicas got it, and the workload has data, each replica keeps the build that it has.
func (d *Draft) expectDigest(record follow.Record, digest string) {
	d.Want.Expected.Digest = digest
	if record.Rejects(digest) && d.hasData(&record) {
		d.Want.Expected.Digest = ""
	}
}

// keepRunningVersion ignores the argument "version" while it refers to a build that the workload doesn't get in this apply, so that the instances keep
// their recorded version. digest identifies the build that the workload does get.
func (d *Draft) keepRunningVersion(record follow.Record, digest string, seen inventory.App) {
	keepsBuild := digest != "" && digest == record.Present.Digest
	if i := seen.First(); i != nil && keepsBuild && record.Awaits(d.Want.App.Version) {
		d.Want.App.Version = i.Tags.Version
	}
}

// recordTagAfterApply sets the image attributes that were unknown in the plan, and saves the record. Without follow_tag, it deletes the record.
func (r *Resource) recordTagAfterApply(
	ctx context.Context, to outcome.PrivateSetter, c *Common, d *Draft, record follow.Record, now inventory.App,
) diag.Diagnostics {
	if !d.Want.FollowTag {
		return to.SetKey(ctx, tagKey, nil)
	}

	if c.ImageDigest.IsUnknown() {
		c.ImageDigest = types.StringNull()
		if i := record.Newest(now, d.Render(), true); i != nil {
			c.ImageDigest = outcome.Text(i.Tags.Digest)
		}
	}
	digest := c.ImageDigest.ValueString()
	if source, ok := follow.SourceOf(r.Connection.Reader, d.Want.App.Image, d.Renderer); ok {
		record.Runs(ctx, source, digest)
	}
	if c.ImageVersion.IsUnknown() {
		c.ImageVersion = outcome.Text(record.Present.Version)
	}

	runsOtherBuild := func(i *inventory.Instance) bool { return i.Tags.Digest != digest }
	if record.Rejects(digest) && !slices.ContainsFunc(now.Instances(), runsOtherBuild) {
		record.Rejected = nil // an earlier rollback of this build failed, and this apply has completed the update
	}
	return saveTagRecord(ctx, to, record)
}

// warnOfIneffectiveRetry warns if follow_tag_retry is set without follow_tag.
func warnOfIneffectiveRetry(c *Common) (diags diag.Diagnostics) {
	if argument.Written(c.FollowTagRetry) && !c.FollowTag.IsUnknown() && !c.FollowTag.ValueBool() {
		diags.AddAttributeWarning(path.Root("follow_tag_retry"), "Argument has no effect", "follow_tag_retry needs follow_tag = true. Set that, or remove it.")
	}
	return diags
}
