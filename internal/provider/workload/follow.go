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
// the plan and the apply. In that record, Running is the build that the workload runs, and Rejected is the last build that was rolled back.
// A Draft is a parsed configuration, and its field tags holds the settings follow_tag_retry and min_age. An instance's Tags have nothing to do with image
// tags: they are the metadata that the provider stores on the instance.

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
	isStored, diags := outcome.Load(ctx, from, tagKey, &stored)
	if !isStored {
		return follow.Record{}, diags
	}
	return stored.Record, diags
}

func saveTagRecord(ctx context.Context, to outcome.PrivateSetter, record follow.Record) diag.Diagnostics {
	return outcome.Save(ctx, to, tagKey, storedTag{app.Format, record})
}

// hasData reports whether the instances pass any state on to the instances that replace them: through storage, or because the workload is not stateless,
// as with the members of a database cluster.
func (d *Draft) hasData(record *follow.Record) bool {
	class, _ := d.Class()
	isStateless := class.Atomic()
	return record.HasData(d.Want.App) || !isStateless
}

// mayConvertData reports whether a new version could change persistent data, either the workload's own or that of an upstream such as its database.
func (d *Draft) mayConvertData(record *follow.Record, p plan.Plan) bool {
	a := d.Want.App
	formsCluster := p.Class.AllowsRolling()
	return record.HasData(a) || formsCluster || preflight.ConnectsByName(d.Renderer, a, p)
}

// refreshTag looks up a followed tag in its registry, updates the image attributes in c, and saves the record. A registry error is only a warning.
func (r *Resource) refreshTag(
	ctx context.Context, from outcome.Private, to outcome.PrivateSetter, c *Common, d *Draft, observed inventory.App,
) diag.Diagnostics {
	source, ok := follow.SourceOf(r.Connection.Reader, d.Want.App.Image, d.Renderer)
	if !d.Want.FollowTag || !ok {
		return nil
	}

	record, diags := loadTagRecord(ctx, from, d, d) // a refresh knows only the configuration in the state
	record.RecordDevices(observed)                  // for record.HasData

	// Find the running build. The newest instance takes precedence over the state. But if that instance has no recorded digest, and runs the Incus image
	// that the state names, then the digest in the state still applies.
	digest := c.ImageDigest.ValueString()
	newest := record.Newest(observed, d.Render(), d.hasData(&record))
	if newest != nil && (newest.Tags.Digest != "" || newest.Tags.Image != c.ImageFingerprint.ValueString()) {
		digest, c.ImageFingerprint = newest.Tags.Digest, outcome.Text(newest.Tags.Image)
	}

	if err := record.Refresh(ctx, source, digest, c.ImageFingerprint.ValueString()); err != nil {
		diags.Append(outcome.Warnings(r.Noun, d.Want.App.Name, app.Warnings{r.TagCheckWarning(d.Want.App.Image, source, err)})...)
	}

	// The nightly update job ends with a plan that runs the health checks, and reports all its warnings. A build that waits for min_age must not cause one.
	d.tags.IsNightlyCheck = r.Connection.ChecksHealth
	// After an import or a restore, only the instance knows which build was rolled back.
	record.RecallRejected(observed.First(), d.tags.Retry)
	// Update the list of new builds that wait to reach min_age.
	record.Track(ctx, source, d.tags, r.Connection.Reader.Clock.Now(), observed.First())

	c.ImageDigest, c.ImageVersion = outcome.Text(record.Running.Digest), outcome.Text(record.Running.Version)
	return append(diags, saveTagRecord(ctx, to, record)...)
}

// expectDigest makes the rollout replace all instances that don't run the build with this digest. There is one exception: if the build was rolled back
// after some replicas got it, and the workload has data, each replica keeps the build that it has.
func (d *Draft) expectDigest(record follow.Record, digest string) {
	d.Want.Expected.Digest = digest
	if record.Rejects(digest) && d.hasData(&record) {
		d.Want.Expected.Digest = "" // accept any build
	}
}

// keepRunningVersion makes the instances keep their recorded version if they keep their build. The user may set the argument "version" to the version of a
// new build, in order to accept that build. Until the workload gets that build, the argument would mislabel the running one, so it is ignored. digest
// identifies the build that the workload has after this apply.
func (d *Draft) keepRunningVersion(record follow.Record, digest string, observed inventory.App) {
	keepsBuild := digest != "" && digest == record.Running.Digest
	if i := observed.First(); i != nil && keepsBuild && record.IsOtherVersion(d.Want.App.Version) {
		d.Want.App.Version = i.Tags.Version
	}
}

// recordTagAfterApply sets the image attributes that were unknown in the plan, and saves the record. Without follow_tag, it deletes the record.
func (r *Resource) recordTagAfterApply(
	ctx context.Context, to outcome.PrivateSetter, c *Common, d *Draft, record follow.Record, observed inventory.App,
) diag.Diagnostics {
	if !d.Want.FollowTag {
		return to.SetKey(ctx, tagKey, nil)
	}

	if c.ImageDigest.IsUnknown() {
		c.ImageDigest = types.StringNull()
		const countRejectedBuilds = true // also consider an instance whose build was rolled back earlier
		if i := record.Newest(observed, d.Render(), countRejectedBuilds); i != nil {
			c.ImageDigest = outcome.Text(i.Tags.Digest)
		}
	}
	digest := c.ImageDigest.ValueString()
	if source, ok := follow.SourceOf(r.Connection.Reader, d.Want.App.Image, d.Renderer); ok {
		record.SetRunning(ctx, source, digest) // sets record.Running
	}
	if c.ImageVersion.IsUnknown() {
		c.ImageVersion = outcome.Text(record.Running.Version)
	}

	runsOtherBuild := func(i *inventory.Instance) bool { return i.Tags.Digest != digest }
	if record.Rejects(digest) && !slices.ContainsFunc(observed.Instances(), runsOtherBuild) {
		record.Rejected = nil // an earlier rollback of this build failed, and this apply has completed the update
	}
	return saveTagRecord(ctx, to, record)
}

// warnOfIneffectiveRetry warns if follow_tag_retry is set without follow_tag.
func warnOfIneffectiveRetry(c *Common) (diags diag.Diagnostics) {
	if argument.IsSet(c.FollowTagRetry) && !c.FollowTag.IsUnknown() && !c.FollowTag.ValueBool() {
		diags.AddAttributeWarning(path.Root("follow_tag_retry"), "Argument has no effect", "follow_tag_retry needs follow_tag = true. Set that, or remove it.")
	}
	return diags
}
