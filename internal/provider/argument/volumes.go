package argument

import (
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework-validators/stringvalidator"
	"github.com/hashicorp/terraform-plugin-framework/attr"
	frameworkpath "github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

type volumeModel struct {
	Path        types.String `tfsdk:"path"`
	Size        types.String `tfsdk:"size"`
	Pool        types.String `tfsdk:"pool"`
	Retain      types.Bool   `tfsdk:"retain"`
	Shared      types.Bool   `tfsdk:"shared"`
	ShareSafe   types.String `tfsdk:"share_safe"`
	Local       types.Bool   `tfsdk:"local"`
	LocalReason types.String `tfsdk:"local_reason"`
	Existing    types.String `tfsdk:"existing"`
	UID         types.Int64  `tfsdk:"uid"`
	GID         types.Int64  `tfsdk:"gid"`
	Mode        types.String `tfsdk:"mode"`
}

// VolumesAttribute returns the schema of the "volumes" argument. It includes "shared" and "share_safe" only if shareable is true.
func VolumesAttribute(shareable bool) schema.Attribute {
	notEmpty := []validator.String{stringvalidator.LengthAtLeast(1)}
	id := []validator.Int64{int64validator.Between(0, math.MaxInt32)}
	attributes := map[string]schema.Attribute{
		"path": schema.StringAttribute{Required: true, MarkdownDescription: "Absolute mount path."},
		"size": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Size, such as `10GiB`. Can only be increased. Defaults to the pool's setting.",
			Validators:          []validator.String{size{}},
		},
		"pool": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Storage pool. Defaults to `storage_pool`. Changing this moves the data and causes downtime.",
			Validators:          notEmpty,
		},
		"retain": schema.BoolAttribute{Optional: true, MarkdownDescription: "Keep the volume after a destroy. Defaults to `true`."},
		"local": schema.BoolAttribute{
			Optional:            true,
			MarkdownDescription: "Allow [node-local storage](../guides/apps.md#volumes-on-a-cluster). Requires `local_reason`. Defaults to `false`.",
		},
		"local_reason": schema.StringAttribute{Optional: true, MarkdownDescription: "Note on why node-local storage is acceptable.", Validators: notEmpty},
		"existing": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Name of a [volume that you manage yourself](../guides/apps.md#use-a-volume-that-you-manage-yourself).",
			Validators:          notEmpty,
		},
		"uid": schema.Int64Attribute{
			Optional:            true,
			MarkdownDescription: "User ID that owns a new volume. Defaults to the owner of `path` in the image.",
			Validators:          id,
		},
		"gid": schema.Int64Attribute{Optional: true, MarkdownDescription: "Group ID of a new volume. Defaults to `uid`.", Validators: id},
		"mode": schema.StringAttribute{
			Optional:            true,
			MarkdownDescription: "Permissions of a new volume, such as `0750`.",
			Validators:          []validator.String{octal{}},
		},
	}
	if shareable {
		attributes["shared"] = schema.BoolAttribute{Optional: true, MarkdownDescription: "Use one volume for all replicas. Defaults to `false`."}
		attributes["share_safe"] = schema.StringAttribute{Optional: true, MarkdownDescription: "Note explaining why concurrent writes are safe. Required if replicas share the volume.", Validators: notEmpty}
	}
	return schema.MapNestedAttribute{
		Optional:            true,
		MarkdownDescription: "[Persistent volumes](../guides/apps.md#volumes), keyed by name.",
		NestedObject:        schema.NestedAttributeObject{Attributes: attributes},
	}
}

var volumeName = regexp.MustCompile(`^[a-z]([a-z0-9-]{0,30}[a-z0-9])?$`)

// Volumes reads the argument "volumes".
func (r *Reader) Volumes(ctx context.Context, m types.Map) []renderer.Volume {
	if m.IsUnknown() {
		r.MarkUnknown("volumes")
	}
	var all []renderer.Volume
	mounted := map[string]string{}
	elements := m.Elements()
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		at := frameworkpath.Root("volumes").AtMapKey(name)
		object, ok := elements[name].(types.Object)
		if !ok || object.IsNull() {
			r.Refuse(at, "Null value", "The volume %s is null. Set its path or remove it.", name)
			continue
		}
		one, ok := r.volumeFields(ctx, at, object)
		if !r.IsObjectSet("volumes", object) || !ok {
			continue
		}
		v := renderer.Volume{
			Name: name, Path: r.Text("volumes", one.Path), Size: r.Text("volumes", one.Size), Pool: r.Text("volumes", one.Pool),
			Shared: r.Bool("volumes", one.Shared, false), ShareSafe: r.Text("volumes", one.ShareSafe),
			Local: r.Bool("volumes", one.Local, false), Discard: !r.Bool("volumes", one.Retain, true),
			Existing: r.Text("volumes", one.Existing), Mode: r.Text("volumes", one.Mode),
		}
		gid := one.GID
		if gid.IsNull() {
			gid = one.UID
		}
		if !gid.IsNull() {
			v.Owner = fmt.Sprintf("%d:%d", r.Number("volumes", one.UID), r.Number("volumes", gid))
		}
		r.checkVolume(at, v, one)
		if other, taken := mounted[v.Path]; taken && !one.Path.IsUnknown() {
			r.Refuse(at.AtName("path"), "Duplicate path", "%s is also the path of volume %s. Change one of the two.", v.Path, other)
		}
		mounted[v.Path] = name
		all = append(all, v)
	}
	return all
}

// volumeFields reads an entry of the "volumes" argument. Fields missing from the resource's schema are null.
func (r *Reader) volumeFields(ctx context.Context, at frameworkpath.Path, object types.Object) (volumeModel, bool) {
	var one volumeModel
	if _, shareable := object.AttributeTypes(ctx)["shared"]; shareable || object.IsUnknown() {
		return one, !object.IsUnknown() && r.DecodeFields(ctx, at, object, &one)
	}
	var own struct {
		Path        types.String `tfsdk:"path"`
		Size        types.String `tfsdk:"size"`
		Pool        types.String `tfsdk:"pool"`
		Retain      types.Bool   `tfsdk:"retain"`
		Local       types.Bool   `tfsdk:"local"`
		LocalReason types.String `tfsdk:"local_reason"`
		Existing    types.String `tfsdk:"existing"`
		UID         types.Int64  `tfsdk:"uid"`
		GID         types.Int64  `tfsdk:"gid"`
		Mode        types.String `tfsdk:"mode"`
	}
	ok := r.DecodeFields(ctx, at, object, &own)
	return volumeModel{
		Path: own.Path, Size: own.Size, Pool: own.Pool, Retain: own.Retain, Local: own.Local, LocalReason: own.LocalReason,
		Existing: own.Existing, UID: own.UID, GID: own.GID, Mode: own.Mode,
	}, ok
}

func (r *Reader) checkVolume(at frameworkpath.Path, v renderer.Volume, one volumeModel) {
	switch {
	case v.Name == "eth0" || v.Name == "root":
		r.Refuse(at, "Invalid volume name", "%s is the name of a device that every instance has. Choose another name for the volume.", v.Name)
	case !volumeName.MatchString(v.Name):
		r.Refuse(at, "Invalid volume name", "%q is not a volume name. Use up to 32 lower-case letters, digits and dashes. Start with a letter and don't end with a dash.", v.Name)
	}
	if !one.Path.IsUnknown() {
		if err := renderer.CheckPath(v.Path); err != nil {
			r.Refuse(at.AtName("path"), "Invalid volume path", "%q can't be the mount path of volume %s. Use an absolute path such as /var/lib/data, without \"..\" or extra slashes, and not in /dev, /proc or /sys.", v.Path, v.Name)
		}
	}
	if IsSet(one.Existing) {
		for name, value := range map[string]attr.Value{"size": one.Size, "retain": one.Retain, "uid": one.UID, "gid": one.GID, "mode": one.Mode} {
			if IsSet(value) {
				r.Refuse(at.AtName(name), "Existing volume", "%s can't be set for volume %s, because the provider never changes an existing volume. Remove this argument, and change the setting in the resource that manages %q.", name, v.Name, v.Existing)
			}
		}
	}
	known := !one.Local.IsUnknown() && !one.LocalReason.IsUnknown()
	switch {
	case known && v.Local && one.LocalReason.ValueString() == "":
		r.Refuse(at.AtName("local_reason"), "Missing reason", "Volume %s has local = true: its data is unavailable while its node is offline. Explain in local_reason why that is acceptable.", v.Name)
	case known && !v.Local && !one.LocalReason.IsNull():
		r.Refuse(at.AtName("local_reason"), "Unexpected reason", "local_reason of volume %s requires local = true. Set both or remove local_reason.", v.Name)
	}
	if !one.Shared.IsUnknown() && !v.Shared && IsSet(one.ShareSafe) {
		r.Refuse(at.AtName("share_safe"), "Unexpected reason", "share_safe of volume %s requires shared = true. Set both or remove share_safe.", v.Name)
	}
}
