package stack

import (
	"net/url"
	"regexp"

	"github.com/hashicorp/terraform-plugin-framework/path"
	"github.com/hashicorp/terraform-plugin-framework/resource/schema"
	"github.com/hashicorp/terraform-plugin-framework/types"

	"github.com/homelabops/terraform-provider-homelabops/internal/app/page"
	"github.com/homelabops/terraform-provider-homelabops/internal/provider/argument"
)

// This file defines and reads the `page` setting in a service's overrides. It configures the page check, which sends HTTP requests to the old and the
// new version of a service, and fails an update if a page that used to respond no longer does.

func pageAttribute() schema.Attribute {
	return schema.SingleNestedAttribute{
		Optional: true, MarkdownDescription: "[Page check](../guides/rollout-rules.md#the-page-check): a new version must answer where the old one did.",
		Attributes: map[string]schema.Attribute{
			"enabled": schema.BoolAttribute{
				Optional: true, MarkdownDescription: "If `false`, neither the pages nor the ports of the service are compared. Defaults to `true`.",
			},
			"path": optionalString("URL path. Defaults to `/`."),
			"host": optionalString("Host header. Defaults to the name in a proxy's label or site, or else to `localhost`."),
		},
	}
}

var (
	pagePath = regexp.MustCompile(`^(/[^\s#]*)?$`)
	pageHost = regexp.MustCompile(`^([\w.-]+(:\d{1,5})?)?$`)
)

// readPage validates the `page` setting and reports problems to r. It returns nil if the setting is null or unknown.
func readPage(r *argument.Reader, object types.Object) *page.Settings {
	if !argument.IsSet(object) {
		return nil
	}

	fields := object.Attributes()
	writtenPath, _ := fields["path"].(types.String)
	writtenHost, _ := fields["host"].(types.String)
	s := &page.Settings{Mode: page.Requested, Path: writtenPath.ValueString(), Host: writtenHost.ValueString()}
	if fields["enabled"].Equal(types.BoolValue(false)) {
		s.Mode = page.Off
	}

	const title = "Invalid health check"
	if _, err := url.Parse("http://host" + s.Path); err != nil || !pagePath.MatchString(s.Path) {
		r.Refuse(path.Root("page"), title, "page.path is %q. Write the path of a URL, such as \"/login\".", s.Path)
	}
	if !pageHost.MatchString(s.Host) {
		r.Refuse(path.Root("page"), title, "page.host is %q. Write a name without a scheme or a path, such as \"wiki.example.net\".", s.Host)
	}
	return s
}
