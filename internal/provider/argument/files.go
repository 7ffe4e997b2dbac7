package argument

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/terraform-plugin-framework-validators/int64validator"
	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/schema/validator"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// File is an entry of the "files" argument.
type File struct {
	Content types.String `tfsdk:"content"`
	Base64  types.String `tfsdk:"content_base64"`
	Mode    types.String `tfsdk:"mode"`
	UID     types.Int64  `tfsdk:"uid"`
	GID     types.Int64  `tfsdk:"gid"`
}

// FilesAttribute returns the schema of the argument "files", with limitations appended to its description.
func FilesAttribute(limitations ...string) schema.Attribute {
	return schema.MapNestedAttribute{
		Optional: true,
		MarkdownDescription: "Files to write before startup, keyed by absolute path. A file may be [in a volume](../guides/apps.md#files-in-a-volume)." +
			strings.Join(limitations, ""),
		NestedObject: schema.NestedAttributeObject{Attributes: map[string]schema.Attribute{
			"content_base64": schema.StringAttribute{
				Optional: true, MarkdownDescription: "Content of a binary file, such as `filebase64(\"logo.png\")`. Set either this or `content`.",
			},
			"content": schema.StringAttribute{Optional: true, MarkdownDescription: "File content as text."},
			"mode":    schema.StringAttribute{Optional: true, MarkdownDescription: "Octal permissions. Defaults to `0644`.", Validators: []validator.String{octal{}}},
			"uid":     schema.Int64Attribute{Optional: true, MarkdownDescription: "User ID. Defaults to `0`.", Validators: []validator.Int64{int64validator.AtLeast(0)}},
			"gid":     schema.Int64Attribute{Optional: true, MarkdownDescription: "Group ID. Defaults to `0`.", Validators: []validator.Int64{int64validator.AtLeast(0)}},
		}},
	}
}

// Files reads the argument "files".
func (r *Reader) Files(ctx context.Context, m types.Map) []renderer.File {
	if m.IsUnknown() {
		r.MarkUnknown("files")
	}
	var all []renderer.File
	elements := m.Elements()
	for _, name := range slices.Sorted(maps.Keys(elements)) {
		object, ok := elements[name].(types.Object)
		if !ok || object.IsNull() {
			r.Refuse(path.Root("files").AtMapKey(name), "Null value", "The file %s is null. Set its content or remove it.", name)
			continue
		}
		if object.IsUnknown() {
			r.MarkUnknown("files")
			continue
		}
		var one File
		if r.DecodeFields(ctx, path.Root("files").AtMapKey(name), object, &one) {
			mode, err := strconv.ParseInt(r.Text("files", one.Mode), 8, 32)
			if err != nil {
				mode = 0 // not set, or reported by the validator
			}
			if one.Content.IsUnknown() || one.Base64.IsUnknown() {
				r.MarkUnknown("files")
			}
			content, err := FileContent(one.Content, one.Base64)
			if err != nil {
				r.Refuse(path.Root("files").AtMapKey(name), InvalidContent, "File %s: %s.", name, err)
			}
			all = append(all, renderer.File{
				Path: name, Content: content, Mode: int(mode), UID: r.Number("files", one.UID), GID: r.Number("files", one.GID),
			})
		}
	}
	return all
}

// InvalidContent is the title for the errors of FileContent.
const InvalidContent = "Invalid file content"

// FileContent returns the bytes of a file, given its arguments content and content_base64. It returns "" if one of them is unknown.
func FileContent(text, encoded types.String) (string, error) {
	switch {
	case text.IsUnknown() || encoded.IsUnknown(): // it may turn out to be null
		return "", nil
	case text.IsNull() == encoded.IsNull():
		return "", errors.New("set exactly one of content and content_base64")
	case encoded.IsNull():
		return text.ValueString(), nil
	}
	content, err := base64.StdEncoding.DecodeString(encoded.ValueString())
	if err != nil {
		return "", fmt.Errorf("content_base64 is invalid (%w): use filebase64() or base64encode(), or set content instead", err)
	}
	return string(content), nil
}

// PrivateFiles reports whether at least one file is not world-readable.
func PrivateFiles(files []renderer.File) bool {
	return slices.ContainsFunc(files, func(f renderer.File) bool { return f.Permissions()&0o004 == 0 })
}
