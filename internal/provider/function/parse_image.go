package function

import (
	"context"

	"github.com/hashicorp/terraform-plugin-framework/attr"
	"github.com/hashicorp/terraform-plugin-framework/function"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/version"
)

// ParseImage implements provider::homelabops::parse_image.
type ParseImage struct{}

// NewParseImage returns the parse_image function.
func NewParseImage() function.Function { return ParseImage{} }

// Metadata implements function.Function.
func (ParseImage) Metadata(_ context.Context, _ function.MetadataRequest, resp *function.MetadataResponse) {
	resp.Name = "parse_image"
}

// Definition implements function.Function.
func (ParseImage) Definition(_ context.Context, _ function.DefinitionRequest, resp *function.DefinitionResponse) {
	resp.Definition = function.Definition{
		Summary: "Parse an image reference",
		MarkdownDescription: "Returns the parts of an image reference as an object: `remote`, `alias`, `tag`, `digest`, `fingerprint` and `version` " +
			"(the software version in the tag or alias). Parts that are missing are null.\n\n" +
			"Functions can't see `image_remotes`, so a single word before the first colon counts as a remote, as `nginx` does in `nginx:1.27`. " +
			"`version` is right either way. To get the tag, write `docker.io/nginx:1.27`.",
		Parameters: []function.Parameter{
			function.StringParameter{Name: "image", MarkdownDescription: "Image reference: `web/1.27.3`, `images:debian/13`, `docker:nginx:1.27` or a fingerprint."},
		},
		Return: function.ObjectReturn{AttributeTypes: imageAttributes()},
	}
}

func imageAttributes() map[string]attr.Type {
	return map[string]attr.Type{
		"remote": types.StringType, "alias": types.StringType, "tag": types.StringType,
		"digest": types.StringType, "fingerprint": types.StringType, "version": types.StringType,
	}
}

type imageParts struct {
	Remote      *string `tfsdk:"remote"`
	Alias       *string `tfsdk:"alias"`
	Tag         *string `tfsdk:"tag"`
	Digest      *string `tfsdk:"digest"`
	Fingerprint *string `tfsdk:"fingerprint"`
	Version     *string `tfsdk:"version"`
}

// Run implements function.Function.
func (ParseImage) Run(ctx context.Context, req function.RunRequest, resp *function.RunResponse) {
	var ref string
	if resp.Error = req.Arguments.Get(ctx, &ref); resp.Error != nil {
		return
	}
	image, err := version.ParseImage(ref)
	if err != nil {
		resp.Error = function.NewArgumentFuncError(0, err.Error()+".")
		return
	}
	resp.Error = resp.Result.Set(ctx, imageParts{
		Remote: part(image.Remote), Alias: part(image.Alias), Tag: part(image.Tag),
		Digest: part(image.Digest), Fingerprint: part(image.Fingerprint), Version: part(image.Version),
	})
}

func part(text string) *string {
	if text == "" {
		return nil
	}
	return &text
}
