package argument

import (
	"time"

	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/diag"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"
)

// This file defines the arguments for following an image tag. With follow_tag, a plan updates the workload when its tag points to a new build of the
// image.

// FollowAttributes returns the schema of the argument "follow_tag" and of the attributes that belong to it.
func FollowAttributes() map[string]schema.Attribute {
	return map[string]schema.Attribute{
		"follow_tag": schema.BoolAttribute{
			Optional: true,
			MarkdownDescription: "Whether to [plan an update](../guides/updates.md#update-every-night) when the tag of a container image moves. " +
				"Defaults to `false`.",
		},
		"follow_tag_retry": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Any text, such as a date. A new value makes `follow_tag` try a build again that was rolled back.",
			Validators:          []validator.String{stringvalidator.LengthAtLeast(1)},
		},
		"min_age": MinAgeAttribute(),
		"image_digest": schema.StringAttribute{
			Computed: true, MarkdownDescription: "Digest of the image in its registry. Null without `follow_tag`, or if unknown.",
		},
		"image_version": schema.StringAttribute{
			Computed: true, MarkdownDescription: "Version that the image with `image_digest` declares. Null without `follow_tag`, or if unknown.",
		},
	}
}

// MinAgeAttribute returns the schema of the argument "min_age".
func MinAgeAttribute() schema.Attribute {
	return schema.StringAttribute{
		Optional: true,
		MarkdownDescription: "[Age that a new build needs](../guides/updates.md#let-a-new-build-wait) before a followed tag updates to it, " +
			"such as `72h` or `3d`. Defaults to `0s`.",
	}
}

// MinAge reads the argument "min_age", which is how old a new build must be before the workload is updated to it. min_age only has an effect together with
// the argument that turns on tag following, whose name and value are switchName and switchValue.
func (r *Reader) MinAge(v types.String, switchName string, switchValue types.Bool) time.Duration {
	text := r.Text("min_age", v)
	if v.IsNull() || v.IsUnknown() {
		return 0
	}

	age := ParseInterval(text)
	_, err := time.ParseDuration(text)
	// ParseInterval also returns 0 for invalid text, so an age of zero has to be recognized separately.
	isZero := text == "0d" || (err == nil && age == 0)
	if age <= 0 && !isZero {
		r.Refuse(path.Root("min_age"), "Invalid duration", `%q is not an age such as "72h" or "3d".`, text)
	}

	if switchValue.IsNull() {
		r.Refuse(path.Root("min_age"), "Argument has no effect", "min_age needs %s = true. Set that, or remove it.", switchName)
	} else if switchValue.Equal(types.BoolValue(false)) {
		r.Append(diag.NewAttributeWarningDiagnostic(path.Root("min_age"), "Argument has no effect", "min_age needs "+switchName+" = true."))
	}
	return age
}
