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

const tagKey = "tag"

// storedTag is a follow.Record in private state.
type storedTag struct {
	Format int `json:"format"`
	follow.Record
}

// recallTag returns what is known about d's tag. before is the configuration in state.
func recallTag(ctx context.Context, from outcome.Private, d, before *Draft) (follow.Record, diag.Diagnostics) {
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

func rememberTag(ctx context.Context, to outcome.PrivateSetter, record follow.Record) diag.Diagnostics {
	return outcome.Save(ctx, to, tagKey, storedTag{app.Format, record})
}

// hasData reports whether instances leave anything to their successors.
func (d *Draft) hasData(record *follow.Record) bool {
	class, _ := d.Class()
	return record.HasData(d.Want.App) || !class.Atomic()
}

// mayConvertData reports whether a new version can change data: its own, or that of an upstream such as its database.
func (d *Draft) mayConvertData(record *follow.Record, p plan.Plan) bool {
	a := d.Want.App
	return record.HasData(a) || p.Class.Rolls() || preflight.ConnectsByName(d.Renderer, a, p)
}

// refreshTag asks the registry about a followed tag, and updates the attributes of the image. Trouble with the registry is a warning.
func (r *Resource) refreshTag(ctx context.Context, from outcome.Private, to outcome.PrivateSetter, c *Common, d *Draft, now inventory.App) diag.Diagnostics {
	source, ok := follow.SourceOf(r.Connection.Reader, d.Want.App.Image, d.Renderer)
	if !d.Want.FollowTag || !ok {
		return nil
	}
	record, diags := recallTag(ctx, from, d, d)
	record.RecordDevices(now)
	digest := c.ImageDigest.ValueString()
	if i := record.Newest(now, d.Render(), d.hasData(&record)); i != nil && (i.Tags.Digest != "" || i.Tags.Image != c.ImageFingerprint.ValueString()) {
		digest, c.ImageFingerprint = i.Tags.Digest, outcome.Text(i.Tags.Image)
	}
	if err := record.Refresh(ctx, source, digest, c.ImageFingerprint.ValueString()); err != nil {
		diags.Append(outcome.Warnings(r.Noun, d.Want.App.Name, app.Warnings{r.TagNotChecked(d.Want.App.Image, source, err)})...)
	}
	d.tags.OnlyTroubles = r.Connection.ChecksHealth
	record.Recall(now.First(), d.tags.Retry)
	record.Track(ctx, source, d.tags, r.Connection.Reader.Clock.Now(), now.First())
	c.ImageDigest, c.ImageVersion = outcome.Text(record.Present.Digest), outcome.Text(record.Present.Version)
	return append(diags, rememberTag(ctx, to, record)...)
}

// expectDigest makes the rollout replace all instances that don't run a digest. There is one exception: if a build was rolled back after
// some replicas got it, and the workload has data, each replica keeps its build.
func (d *Draft) expectDigest(record follow.Record, digest string) {
	d.Want.Expected.Digest = digest
	if record.Rejects(digest) && d.hasData(&record) {
		d.Want.Expected.Digest = ""
	}
}

// keepVersion leaves the instances their version while the argument has that of a build which they don't get. digest is the one that they get.
func (d *Draft) keepVersion(record follow.Record, digest string, seen inventory.App) {
	stays := digest != "" && digest == record.Present.Digest
	if i := seen.First(); i != nil && stays && record.Awaits(d.Want.App.Version) {
		d.Want.App.Version = i.Tags.Version
	}
}

// settleTag sets the attributes of a followed tag that were unknown in the plan, and updates private state.
func (r *Resource) settleTag(ctx context.Context, to outcome.PrivateSetter, c *Common, d *Draft, record follow.Record, now inventory.App) diag.Diagnostics {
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
	if record.Rejects(digest) && !slices.ContainsFunc(now.Instances(), func(i *inventory.Instance) bool { return i.Tags.Digest != digest }) {
		record.Rejected = nil // the rollback had failed, and this apply has completed the update
	}
	return rememberTag(ctx, to, record)
}

func warnOfIdleRetry(c *Common) (diags diag.Diagnostics) {
	if argument.Written(c.FollowTagRetry) && !c.FollowTag.IsUnknown() && !c.FollowTag.ValueBool() {
		diags.AddAttributeWarning(path.Root("follow_tag_retry"), "Argument has no effect", "follow_tag_retry needs follow_tag = true. Set that, or remove it.")
	}
	return diags
}
